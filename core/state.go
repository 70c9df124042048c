package core

import (
	"bytes"
	"cmp"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
)

// state is the applied state: what the log says, and nothing else. All changes go through
// the put and delete methods, which write the system keys.
type state struct {
	cluster   *clusterRecord // nil: not initialized
	nodes     *btree.BTreeG[kv.NodeInfo]
	keyspaces *btree.BTreeG[keyspaceRecord]
	descriptors
	names    map[string]kv.KeyspaceID // of keyspaces that are not being dropped
	ids      idsRecord
	bound    kv.Timestamp // the oracle's: no leader granted at or above it
	time     timeRecord
	revision kv.Revision
	version  kv.Version // of the cluster
	splits   splitRecords
	events   []kv.Event // the newest ones, by Seq
	drops    dropRecords
	departures
	policyRecords

	out []Write // of the entry being applied
}

// descriptors are the records of all partitions, and what is derived from them.
type descriptors struct {
	partitions *btree.BTreeG[*kv.Descriptor]     // by id
	byID       map[kv.PartitionID]*kv.Descriptor // the same: reports look up every replica
	bySpan     *btree.BTreeG[*kv.Descriptor]     // by span start, then id; without the system partition
	replicas   map[kv.NodeID]int                 // how many the descriptors give each node
}

// departures is what is kept of nodes that go or have gone.
type departures struct {
	duties    map[kv.NodeID]kv.Duty      // of the nodes that are not active
	replaced  map[kv.NodeID]kv.Timestamp // when each node was that is Replaced and not forgotten: the bound at that time
	votersMin int                        // of a data partition: what was wanted when a node was last removed
}

// Write is one change of a system key.
type Write struct {
	Key   string
	Value []byte // nil = delete
}

// clusterRecord is written once, but for Voters.
type clusterRecord struct {
	ID       uint64
	Replicas int // wanted voters of a data partition, odd
	Voters   int // wanted voters of the system partition
}

// idsRecord holds the next ids. Invariant: none of them, nor a larger one, was ever given.
type idsRecord struct {
	Node      kv.NodeID
	Keyspace  kv.KeyspaceID
	Partition kv.PartitionID
}

// phase of a keyspace. Numbers are durable.
type phase uint8

const (
	phaseCreating phase = 1 // some first replicas may not exist yet
	phaseReady    phase = 2
	phaseDropping phase = 3 // its name is free again, its replicas go
)

type keyspaceRecord struct {
	kv.Keyspace
	Phase phase
	// Sealing says that it was dropped, and that its partitions stay until their transactions have
	// ended. It is no phase, because first replicas that are missing must still be made.
	Sealing bool
}

// phaseSealing is added to the stored phase of a keyspace that is sealing.
const phaseSealing = 0x80

const treeDegree = 32

func newState() *state {
	return &state{
		nodes:     btree.NewG(treeDegree, func(a, b kv.NodeInfo) bool { return a.ID < b.ID }),
		keyspaces: btree.NewG(treeDegree, func(a, b keyspaceRecord) bool { return a.ID < b.ID }),
		descriptors: descriptors{
			partitions: btree.NewG(treeDegree, func(a, b *kv.Descriptor) bool { return a.Partition < b.Partition }),
			bySpan:     btree.NewG(treeDegree, spanLess),
			byID:       map[kv.PartitionID]*kv.Descriptor{},
			replicas:   map[kv.NodeID]int{},
		},
		names:         map[string]kv.KeyspaceID{},
		ids:           idsRecord{Node: 1, Keyspace: 1, Partition: kv.SystemPartition},
		version:       kv.VersionOldest,
		splits:        newSplitRecords(),
		drops:         dropRecords{isLost: map[lostWriteID]bool{}},
		departures:    departures{duties: map[kv.NodeID]kv.Duty{}, replaced: map[kv.NodeID]kv.Timestamp{}},
		policyRecords: newPolicyRecords(),
	}
}

func spanLess(a, b *kv.Descriptor) bool {
	return cmp.Or(bytes.Compare(a.Span.Start, b.Span.Start), cmp.Compare(a.Partition, b.Partition)) < 0
}

func (s *state) node(id kv.NodeID) (kv.NodeInfo, bool) { return s.nodes.Get(kv.NodeInfo{ID: id}) }

func (s *state) partition(id kv.PartitionID) (*kv.Descriptor, bool) {
	d, ok := s.byID[id]
	return d, ok
}

func (s *state) keyspace(id kv.KeyspaceID) (keyspaceRecord, bool) {
	return s.keyspaces.Get(keyspaceRecord{Keyspace: kv.Keyspace{ID: id}})
}

// phase is that of the partition's keyspace; the system partition is always ready.
func (s *state) phase(d *kv.Descriptor) phase {
	if d.Partition == kv.SystemPartition {
		return phaseReady
	}
	k, ok := s.keyspace(d.Keyspace)
	invariant.Check(ok, "partition %d belongs to a keyspace, but %d has no record", d.Partition, d.Keyspace)
	return k.Phase
}

// partitionsOf visits the partitions of a keyspace in key order.
func (s *state) partitionsOf(k kv.Keyspace, visit func(*kv.Descriptor) bool) {
	from := &kv.Descriptor{Span: kv.Span{Start: k.Span().Start}}
	s.bySpan.AscendGreaterOrEqual(from, func(d *kv.Descriptor) bool {
		return d.Keyspace == k.ID && visit(d)
	})
}

func (s *state) put(key string, value []byte) { s.out = append(s.out, Write{Key: key, Value: value}) }
func (s *state) del(key string)               { s.out = append(s.out, Write{Key: key}) }

func (s *state) putCluster(c *clusterRecord) {
	s.cluster = c
	s.put(keyCluster, appendCluster(nil, c))
}

func (s *state) putNode(n kv.NodeInfo) {
	s.nodes.ReplaceOrInsert(n)
	s.put(nodeKey(n.ID), kv.AppendNodeInfo(nil, n))
}

func (s *state) putReplaced(n kv.NodeID, at kv.Timestamp) {
	s.replaced[n] = at
	s.put(replacedKey(n), appendNumber(nil, uint64(at)))
}

// deleteNode forgets a node that was replaced.
func (s *state) deleteNode(n kv.NodeInfo) {
	s.nodes.Delete(n)
	s.del(nodeKey(n.ID))
	s.putDuty(n.ID, kv.DutyActive)
	delete(s.replicas, n.ID)
	if _, had := s.replaced[n.ID]; had {
		delete(s.replaced, n.ID)
		s.del(replacedKey(n.ID))
	}
}

func (s *state) putKeyspace(k keyspaceRecord) {
	s.keyspaces.ReplaceOrInsert(k)
	if !k.dropped() {
		s.names[k.Name] = k.ID
	} else if s.names[k.Name] == k.ID {
		delete(s.names, k.Name)
	}
	s.put(keyspaceKey(k.ID), appendKeyspaceRecord(nil, k))
}

func (s *state) deleteKeyspace(k keyspaceRecord) {
	s.keyspaces.Delete(k)
	s.del(keyspaceKey(k.ID))
}

// putPartition keeps d itself: it must not be changed afterwards.
func (s *state) putPartition(d *kv.Descriptor) {
	s.indexPartition(d)
	s.put(partitionKey(d.Partition), kv.AppendDescriptor(nil, d))
}

func (s *state) indexPartition(d *kv.Descriptor) {
	if old, had := s.partitions.ReplaceOrInsert(d); had {
		s.bySpan.Delete(old)
		s.countReplicas(old, -1)
	}
	s.byID[d.Partition] = d
	s.countReplicas(d, 1)
	if d.Partition != kv.SystemPartition {
		s.bySpan.ReplaceOrInsert(d)
	}
}

func (s *state) countReplicas(d *kv.Descriptor, by int) {
	for _, r := range d.Replicas {
		s.replicas[r.Node] += by
	}
}

func (s *state) deletePartition(d *kv.Descriptor) {
	s.countReplicas(d, -1)
	delete(s.byID, d.Partition)
	s.partitions.Delete(d)
	s.bySpan.Delete(d)
	s.del(partitionKey(d.Partition))
	s.deleteReservation(d.Partition)
	s.deleteNewborn(d.Partition)
}

func (s *state) putIDs(ids idsRecord) {
	invariant.Check(ids.Node >= s.ids.Node && ids.Keyspace >= s.ids.Keyspace && ids.Partition >= s.ids.Partition,
		"ids are never given twice: %v after %v", ids, s.ids)
	s.ids = ids
	s.put(keyIDs, appendIDs(nil, ids))
}

func (s *state) putBound(t kv.Timestamp) {
	s.bound = t
	s.put(keyBound, appendNumber(nil, uint64(t)))
}

func (s *state) clusterID() uint64 {
	if s.cluster == nil {
		return 0
	}
	return s.cluster.ID
}

func (s *state) nodeList() []kv.NodeInfo {
	all := make([]kv.NodeInfo, 0, s.nodes.Len())
	s.nodes.Ascend(func(n kv.NodeInfo) bool {
		all = append(all, n)
		return true
	})
	return all
}

func (s *state) keyspaceNamed(name string) (kv.Keyspace, bool) {
	id, ok := s.names[name]
	if !ok {
		return kv.Keyspace{}, false
	}
	k, _ := s.keyspace(id)
	return k.Keyspace, true
}

func (s *state) coreVoters() []kv.NodeID {
	d, ok := s.partition(kv.SystemPartition)
	if !ok {
		return nil
	}
	var all []kv.NodeID
	for _, r := range d.Replicas {
		if r.Role == kv.RoleVoter {
			all = append(all, r.Node)
		}
	}
	return all
}
