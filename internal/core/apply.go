package core

import (
	"bytes"
	"slices"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

func (c *initCluster) apply(s *state) result {
	if s.cluster != nil {
		return result{err: kv.Errorf(kv.Exists, "the cluster is already initialized with ID %s",
			kv.DescribeCluster(s.cluster.ID))}
	}
	if err := c.check(); err != nil {
		return result{err: err}
	}
	s.putCluster(&clusterRecord{ID: c.ClusterID, Replicas: c.Replicas, Voters: len(c.System.Replicas)})
	ids := idsRecord{Node: 1, Keyspace: 1, Partition: kv.SystemPartition + 1}
	for _, n := range c.Founders {
		_, n.Core = c.System.ReplicaOn(n.ID)
		n.Replaced = false
		s.putNode(n)
		ids.Node = max(ids.Node, n.ID+1)
	}
	s.putIDs(ids)
	s.putPartition(c.System)
	return c.Default.apply(s)
}

func (c *initCluster) check() *kv.Error {
	if len(c.Founders) == 0 {
		return kv.Errorf(kv.Invalid, "a cluster needs at least one founding node")
	}
	for i, n := range c.Founders {
		if n.ID == 0 || i > 0 && c.Founders[i-1].ID >= n.ID {
			return kv.Errorf(kv.Invalid, "founding nodes must have positive IDs in ascending order")
		}
	}
	if err := c.System.Validate(); err != nil {
		return kv.AsError(err)
	}
	if c.System.Partition != kv.SystemPartition {
		return kv.Errorf(kv.Invalid, "the system partition must have ID %d, got %d",
			kv.SystemPartition, c.System.Partition)
	}
	return c.Default.check()
}

// apply identifies a node by its nonce, so an unknown nonce at a known address is a new node. A
// registry entry without a nonce belongs to an added member, or to a founder whose nonce was not
// collected; the first node to join from that address takes the entry.
func (c *join) apply(s *state) result {
	if s.cluster == nil {
		return result{err: notInitialized()}
	}
	var same, sameAddress *kv.NodeInfo
	s.nodes.Ascend(func(n kv.NodeInfo) bool {
		if n.Nonce == c.Nonce {
			same = &n
		} else if !n.Replaced && (n.Address == c.Address || n.Nonce == 0 && s.reachedAt(n, c.Address)) {
			sameAddress = &n
		}
		return true
	})
	if same == nil && sameAddress != nil && sameAddress.Nonce == 0 {
		same = sameAddress
	}
	switch {
	case same != nil && s.duties[same.ID] == kv.DutyRemoved:
		return result{err: kv.Errorf(kv.Denied,
			"node %d was removed from the cluster and cannot rejoin; delete its data directory to join as a new node",
			same.ID)}
	case same != nil && same.Replaced:
		return result{err: kv.Errorf(kv.Denied,
			"node %d was replaced by another node at its address and cannot rejoin; delete its data directory to join as a new node",
			same.ID)}
	case same != nil:
		changed := *same
		changed.Address = c.Address
		changed.Locality = c.Locality
		changed.Nonce = c.Nonce
		if changed != *same {
			s.putNode(changed)
		}
		if _, added := s.roster[same.ID]; added && same.Nonce == 0 {
			s.fitVoters(false)
		}
		return result{node: same.ID}
	}
	return c.register(s, sameAddress)
}

// register adds a new node to the registry. The previous node at the same address, if any, is
// displaced. An entry from before sinceDisplacements replaces it at once instead (see replay.go).
func (c *join) register(s *state, sameAddress *kv.NodeInfo) result {
	if s.nodes.Len() >= NodesMax {
		return result{err: kv.LimitError("the number of nodes ever registered", NodesMax, int64(s.nodes.Len())+1,
			"no more nodes can join this cluster")}
	}
	ids := s.ids
	id := ids.Node
	ids.Node++
	s.putIDs(ids)
	n := kv.NodeInfo{ID: id, Address: c.Address, Locality: c.Locality, Nonce: c.Nonce}
	if sameAddress != nil && s.version >= sinceDisplacements {
		s.displace(n)
		if s.roster[sameAddress.ID].learner() { // losing its disk must not promote a learner
			s.putStage(id, stageLearner)
		}
	} else if sameAddress != nil {
		s.replaceNode(*sameAddress)
	}
	s.putNode(n)
	return result{node: id}
}

func noKeyspace(name string) *kv.Error {
	return kv.Errorf(kv.NotFound,
		"keyspace %q does not exist; create it first, or list the keyspaces with kvcli keyspace list", name)
}

func notInitialized() *kv.Error {
	return kv.Errorf(kv.Unavailable, "the cluster is not initialized yet")
}

func (c *createKeyspace) apply(s *state) result { return c.create(s, 0) }

func (c *createKeyspace) create(s *state, recreated kv.Timestamp) result {
	if s.cluster == nil {
		return result{err: notInitialized()}
	}
	if err := c.check(); err != nil {
		return result{err: err}
	}
	if err := s.checkCreatable(c.Name, len(c.Placement)); err != nil {
		return result{err: err}
	}
	ids := s.ids
	k := keyspaceRecord{Phase: phaseCreating}
	k.Keyspace = kv.Keyspace{
		ID:         ids.Keyspace.For(c.Scheme),
		Name:       c.Name,
		Scheme:     c.Scheme,
		Partitions: len(c.Placement),
		Retention:  c.Retention,
		Recreated:  recreated,
	}
	first := ids.Partition
	ids.Keyspace++
	ids.Partition += kv.PartitionID(len(c.Placement))
	s.putIDs(ids)
	s.putKeyspace(k)
	res := result{keyspace: k.ID}
	for i, span := range spans(k.Keyspace, c.SplitAt) {
		d := &kv.Descriptor{Partition: first + kv.PartitionID(i), Keyspace: k.ID, Span: span, Generation: 1}
		for j, n := range c.Placement[i] {
			d.Replicas = append(d.Replicas, kv.Replica{ID: kv.ReplicaID(j + 1), Node: n, Role: kv.RoleVoter})
		}
		d.NextReplica = kv.ReplicaID(len(d.Replicas) + 1)
		s.putPartition(d)
		res.touched = append(res.touched, d.Partition)
	}
	return res
}

// checkCreatable checks that the name is free, and that the cluster's limits allow another keyspace
// with the given number of partitions.
func (s *state) checkCreatable(name string, partitions int) *kv.Error {
	if _, taken := s.names[name]; taken {
		return kv.Errorf(kv.Exists, "keyspace %q already exists", name)
	}
	if name == kv.KeyspaceExpiry && s.version >= kv.VersionSafeDefaults {
		return kv.RetiredIndex()
	}
	if s.keyspaces.Len() >= KeyspacesMax {
		return kv.LimitError("the number of keyspaces", KeyspacesMax, int64(s.keyspaces.Len())+1, "drop one first")
	}
	if n := s.partitionCount() + partitions; n > PartitionsMax {
		return kv.LimitError("the number of partitions in the cluster", PartitionsMax, int64(n),
			"create the keyspace with fewer partitions")
	}
	return nil
}

// check performs the validation that does not depend on the applied state.
func (c *createKeyspace) check() *kv.Error {
	if err := checkName(c.Name, c.Scheme); err != nil {
		return err
	}
	n := len(c.Placement)
	switch {
	case n == 0:
		return kv.Errorf(kv.Invalid, "keyspace %q needs at least one partition", c.Name)
	case n > kv.HashPartitionsMax:
		return kv.LimitError("the number of partitions of a keyspace", kv.HashPartitionsMax, int64(n),
			"create the keyspace with fewer partitions")
	case c.Scheme == kv.SchemeHash && len(c.SplitAt) != 0:
		return kv.Errorf(kv.Invalid, "keyspace %q uses the hash scheme, which does not accept split keys", c.Name)
	case c.Scheme == kv.SchemeRange && len(c.SplitAt) != n-1:
		return kv.Errorf(kv.Invalid, "keyspace %q has %d split keys, so it needs %d partitions, not %d",
			c.Name, len(c.SplitAt), len(c.SplitAt)+1, n)
	case c.Scheme == kv.SchemeRevisioned && (n != 1 || len(c.SplitAt) != 0):
		return kv.Errorf(kv.Invalid,
			"keyspace %q uses the revisioned scheme, which allows only one partition and no split keys", c.Name)
	case c.Scheme < kv.SchemeRange || c.Scheme > kv.SchemeRevisioned:
		return kv.Errorf(kv.Invalid, "keyspace %q has unknown scheme %d", c.Name, c.Scheme)
	}
	for _, nodes := range c.Placement {
		if err := checkNodes(nodes); err != nil {
			return err
		}
	}
	if err := checkRetention(c.Scheme, c.Retention); err != nil {
		return err
	}
	return checkSplitAt(c.SplitAt)
}

func checkNodes(nodes []kv.NodeID) *kv.Error {
	sorted := slices.Clone(nodes)
	slices.Sort(sorted)
	if len(nodes) == 0 || len(nodes) > kv.ReplicasMax || sorted[0] == 0 || len(slices.Compact(sorted)) != len(nodes) {
		return kv.Errorf(kv.Invalid, "a partition needs 1 to %d distinct nodes, got %v", kv.ReplicasMax, nodes)
	}
	return nil
}

func checkSplitAt(keys [][]byte) *kv.Error {
	total := 0
	for i, k := range keys {
		switch {
		case len(k) == 0:
			return kv.Errorf(kv.Invalid,
				"split key %d is empty; omit it, because the first partition already starts at the empty key", i)
		case len(k) > kv.KeyBytesMax:
			return kv.LimitError("the length of a split key", kv.KeyBytesMax, int64(len(k)), "split at a shorter key")
		case i > 0 && bytes.Compare(keys[i-1], k) >= 0:
			return kv.Errorf(kv.Invalid, "split keys must be in strictly ascending order, but %s follows %s",
				keytext.Key(k), keytext.Key(keys[i-1]))
		}
		total += len(k)
	}
	if total > SplitAtBytesMax {
		return kv.LimitError("the total length of the split keys", SplitAtBytesMax, int64(total),
			"use shorter or fewer keys")
	}
	return nil
}

// checkName validates a keyspace name. A name consists of letters, digits, '.', '_' and '-', and
// starts with a letter or a digit. The names of kvd's internal keyspaces are exempt.
func checkName(name string, scheme kv.Scheme) *kv.Error {
	if (kv.Keyspace{Name: name, Scheme: scheme}).Own() {
		return nil
	}
	if len(name) > kv.KeyspaceNameBytesMax {
		return kv.LimitError("the length of a keyspace name", kv.KeyspaceNameBytesMax, int64(len(name)),
			"choose a shorter name")
	}
	for i := range len(name) {
		c := name[i]
		alnum := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !alnum && (i == 0 || c != '.' && c != '_' && c != '-') {
			return kv.Errorf(kv.Invalid,
				"invalid keyspace name %q: use only letters, digits, '.', '_' and '-', and start with a letter or a digit",
				name)
		}
	}
	if name == "" || name == SystemName {
		return kv.Errorf(kv.Invalid, "a keyspace cannot be named %q; choose another name", name)
	}
	return nil
}

// spans returns the spans of a new keyspace's partitions, which together cover the keyspace.
func spans(k kv.Keyspace, splitAt [][]byte) []kv.Span {
	all := make([]kv.Span, k.Partitions)
	whole := k.Span()
	for i := range all {
		all[i] = whole
		if i == 0 {
			continue
		}
		boundary := kv.MakeHashKey(k.ID, uint16(i), nil)
		if k.Scheme == kv.SchemeRange {
			boundary = kv.MakeKey(k.ID, splitAt[i-1])
		}
		all[i-1].End = boundary
		all[i].Start = boundary
	}
	return all
}

func (c *dropKeyspace) apply(s *state) result { return s.drop(c.Keyspace, false) }

func (s *state) idsOf(k kv.Keyspace) []kv.PartitionID {
	var all []kv.PartitionID
	s.partitionsOf(k, func(d *kv.Descriptor) bool {
		all = append(all, d.Partition)
		return true
	})
	return all
}

func (c *keyspaceReady) apply(s *state) result {
	k, ok := s.keyspace(c.Keyspace)
	if !ok || k.Phase != phaseCreating {
		return result{}
	}
	k.Phase = phaseReady
	s.putKeyspace(k)
	return result{keyspace: k.ID}
}

func (c *forgetKeyspace) apply(s *state) result {
	k, ok := s.keyspace(c.Keyspace)
	if !ok || k.Phase != phaseDropping {
		return result{}
	}
	res := result{keyspace: k.ID, touched: s.idsOf(k.Keyspace)}
	for _, id := range res.touched {
		d, _ := s.partition(id)
		s.deletePartition(d)
	}
	s.deleteKeyspace(k)
	return res
}

// apply stores the descriptor only if its generation is newer than that of the partition's record.
func (c *putDescriptor) apply(s *state) result {
	d := c.Descriptor
	if err := d.Validate(); err != nil {
		return result{err: kv.AsError(err)}
	}
	old, ok := s.partition(d.Partition)
	if !ok || old.Keyspace != d.Keyspace {
		return result{err: kv.Errorf(kv.NotFound, "partition %d of keyspace %d is unknown", d.Partition, d.Keyspace)}
	}
	if old.Generation >= d.Generation {
		return result{}
	}
	if err := s.checkSpan(old, d); err != nil {
		return result{err: err}
	}
	s.putPartition(d)
	// checkSpan has established that the partition has split. One command writes both halves, so
	// the partition map never has a gap (rule X1).
	if !sameSpan(old, d) {
		upper := s.putUpperHalf(old, d.Span.End)
		s.inheritAlarm(d.Partition, upper)
		return result{touched: []kv.PartitionID{d.Partition, upper}, upperHalf: upper}
	}
	if d.Partition == kv.SystemPartition {
		s.markCore(d)
	}
	return result{touched: []kv.PartitionID{d.Partition}}
}

// markCore updates NodeInfo.Core to match the voters in the system partition's descriptor.
func (s *state) markCore(system *kv.Descriptor) {
	var changed []kv.NodeInfo
	s.nodes.Ascend(func(n kv.NodeInfo) bool {
		r, ok := system.ReplicaOn(n.ID)
		if core := ok && r.Role == kv.RoleVoter; core != n.Core {
			n.Core = core
			changed = append(changed, n)
		}
		return true
	})
	for _, n := range changed {
		s.putNode(n)
	}
}

func (c *extendBound) apply(s *state) result {
	if c.Bound > s.bound && s.cluster != nil {
		s.putBound(c.Bound)
	}
	return result{}
}
