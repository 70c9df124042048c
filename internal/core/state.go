package core

import (
	"bytes"
	"cmp"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// state is the applied state, which is derived from the log alone. All changes go through the put
// and delete methods, which also write the system keys.
type state struct {
	cluster     *clusterRecord // nil until the cluster is initialized
	ids         idsRecord
	revision    kv.Revision
	version     kv.Version   // cluster version
	convertedAt kv.Timestamp // see endExpiryIndex; 0 if the cluster has not had the index
	// votersMin is the lower limit for the target number of voters of a data partition. It is the
	// target that applied when a node was last removed, or that fitVoters has set.
	votersMin int

	// Nodes.
	nodes          *btree.BTreeG[kv.NodeInfo] // the registry
	duties         map[kv.NodeID]kv.Duty      // only nodes that are not active
	replaced       map[kv.NodeID]kv.Timestamp // the oracle's timestamp bound when each node was replaced
	displaced      map[kv.NodeID]bool         // nodes whose address was taken, until they return or are replaced
	contradictions map[kv.NodeID]string       // the alarm of each node that has stopped to keep lost writes
	roster         map[kv.NodeID]memberRecord // only nodes that etcd's member API has changed

	// Keyspaces and their users.
	keyspaces *btree.BTreeG[keyspaceRecord]
	names     map[string]kv.KeyspaceID // excludes dropped keyspaces
	drops     dropRecords
	policyRecords

	// Partitions.
	descriptors
	splits    splitRecords
	merges    map[kv.PartitionID]*mergeRecord // by the ID of the merged partition
	automatic map[kv.PartitionID]bool         // partitions whose start key no administrator has asked for
	compared  comparisonRecords

	// Timestamps.
	bound     kv.Timestamp // all granted timestamps are below it
	time      timeRecord
	timelines []kv.Timeline // oldest first, without their ends

	// Backups.
	backup            recordBackup   // the newest restorable point
	continuousBackups []recordBackup // the newest continuous report of each destination, oldest first

	events []kv.Event // most recent events, sorted by Seq

	out []Write // writes of the entry being applied
}

// descriptors holds the records of all partitions, and indexes on them.
type descriptors struct {
	partitions *btree.BTreeG[*kv.Descriptor]     // sorted by ID
	byID       map[kv.PartitionID]*kv.Descriptor // fast lookup for reports
	bySpan     *btree.BTreeG[*kv.Descriptor]     // by span start and ID; omits the system partition
	replicas   map[kv.NodeID]int                 // number of replicas on each node
}

// Write is a change to one system key.
type Write struct {
	Key   string
	Value []byte // nil deletes the key
}

// clusterRecord describes the cluster. Only Voters changes after initialization.
type clusterRecord struct {
	ID       uint64
	Replicas int // target number of voters of a data partition; odd
	Voters   int // target number of voters of the system partition
}

// idsRecord holds the next IDs to allocate. Invariant: all allocated IDs are lower.
type idsRecord struct {
	Node      kv.NodeID
	Keyspace  kv.KeyspaceID
	Partition kv.PartitionID
}

// phase is the lifecycle phase of a keyspace. The values are stored and must not change.
type phase uint8

const (
	phaseCreating phase = 1 // some initial replicas may not exist yet
	phaseReady    phase = 2
	phaseDropping phase = 3 // the name is free, and the replicas are being deleted
)

type keyspaceRecord struct {
	kv.Keyspace
	Phase phase
	// Sealing is set if the keyspace was dropped, but its partitions are kept until their
	// transactions have finished. It is separate from Phase because missing initial replicas must
	// still be created.
	Sealing bool
}

// phaseSealing is the bit in the stored phase that encodes Sealing.
const phaseSealing = 0x80

const treeDegree = 32

func newState() *state {
	return &state{
		ids:     idsRecord{Node: 1, Keyspace: 1, Partition: kv.SystemPartition},
		version: kv.VersionOldest,

		nodes:          btree.NewG(treeDegree, func(a, b kv.NodeInfo) bool { return a.ID < b.ID }),
		duties:         map[kv.NodeID]kv.Duty{},
		replaced:       map[kv.NodeID]kv.Timestamp{},
		displaced:      map[kv.NodeID]bool{},
		contradictions: map[kv.NodeID]string{},
		roster:         map[kv.NodeID]memberRecord{},

		keyspaces:     btree.NewG(treeDegree, func(a, b keyspaceRecord) bool { return a.ID < b.ID }),
		names:         map[string]kv.KeyspaceID{},
		drops:         dropRecords{isLost: map[lostWriteID]bool{}},
		policyRecords: newPolicyRecords(),

		descriptors: descriptors{
			partitions: btree.NewG(treeDegree, func(a, b *kv.Descriptor) bool { return a.Partition < b.Partition }),
			bySpan:     btree.NewG(treeDegree, spanLess),
			byID:       map[kv.PartitionID]*kv.Descriptor{},
			replicas:   map[kv.NodeID]int{},
		},
		splits:    newSplitRecords(),
		merges:    map[kv.PartitionID]*mergeRecord{},
		automatic: map[kv.PartitionID]bool{},
		compared:  comparisonRecords{agreedAt: map[kv.PartitionID]kv.Timestamp{}, alarms: map[kv.PartitionID]alarm{}},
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

// phase returns the phase of a partition's keyspace. The system partition is always ready.
func (s *state) phase(d *kv.Descriptor) phase {
	if d.Partition == kv.SystemPartition {
		return phaseReady
	}
	k, ok := s.keyspace(d.Keyspace)
	invariant.Check(ok, "partition %d belongs to keyspace %d, which has no record", d.Partition, d.Keyspace)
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
	deleteRecord(s, s.displaced, prefixDisplaced, n)
	s.replaced[n] = at
	s.put(replacedKey(n), appendNumber(nil, uint64(at)))
}

// deleteNode deletes all records of a replaced node.
func (s *state) deleteNode(n kv.NodeInfo) {
	s.nodes.Delete(n)
	s.del(nodeKey(n.ID))
	s.putDuty(n.ID, kv.DutyActive)
	delete(s.replicas, n.ID)
	deleteRecord(s, s.roster, prefixMember, n.ID)
	deleteRecord(s, s.replaced, prefixReplaced, n.ID)
}

func (s *state) putKeyspace(k keyspaceRecord) {
	s.keyspaces.ReplaceOrInsert(k)
	if !k.dropped() {
		s.names[k.Name] = k.ID
	} else if s.names[k.Name] == k.ID {
		// The record of a dropped keyspace is written again when its sealing ends. By then its name
		// may belong to a successor, whose entry must stay.
		delete(s.names, k.Name)
	}
	s.put(keyspaceKey(k.ID), appendKeyspaceRecord(nil, k))
}

func (s *state) deleteKeyspace(k keyspaceRecord) {
	s.keyspaces.Delete(k)
	s.del(keyspaceKey(k.ID))
}

// putPartition stores d without copying it. The caller must not modify d afterwards.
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
	deleteRecord(s, s.merges, prefixMerge, d.Partition)
	deleteRecord(s, s.automatic, prefixAutomatic, d.Partition)
	s.deleteComparisonResult(d.Partition)
}

func (s *state) putIDs(ids idsRecord) {
	invariant.Check(ids.Node >= s.ids.Node && ids.Keyspace >= s.ids.Keyspace && ids.Partition >= s.ids.Partition,
		"IDs must never be reused: got %v after %v", ids, s.ids)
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
