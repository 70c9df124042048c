package core

import (
	"bytes"
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// A split of partition P into P and R changes the applied state with three commands:
//   - reserveSplit allocates the ID of R, which has no record yet. The reservation is kept even if
//     the split is abandoned.
//   - putDescriptor shortens the span of P, writes the record of R, and removes the reservation. R
//     is now marked as newborn.
//   - replicasCreated clears that mark once each initial replica of R has been reported or removed.

// splitRecords is the applied state of the splits in progress.
type splitRecords struct {
	next     map[kv.PartitionID]kv.PartitionID // ID reserved for each partition's next split
	reserved map[kv.PartitionID]bool           // the set of IDs in next
	// newborn holds the partitions created by a split whose initial replicas may not all exist yet.
	// Those replicas have IDs below the value.
	newborn map[kv.PartitionID]kv.ReplicaID
}

func newSplitRecords() splitRecords {
	return splitRecords{
		next:     map[kv.PartitionID]kv.PartitionID{},
		reserved: map[kv.PartitionID]bool{},
		newborn:  map[kv.PartitionID]kv.ReplicaID{},
	}
}

// reserveSplit allocates the ID of the partition that the next split of Partition will create.
type reserveSplit struct{ Partition kv.PartitionID }

func (*reserveSplit) kind() kind { return kindReserveSplit }

func (c *reserveSplit) appendBody(b []byte) []byte {
	return binary.AppendUvarint(b, uint64(c.Partition))
}

func (c *reserveSplit) decodeBody(d *kv.Decoder) { c.Partition = kv.PartitionID(d.Uvarint(maxUint64)) }

func (c *reserveSplit) apply(s *state) result {
	d, ok := s.partition(c.Partition)
	if !ok || s.splits.next[c.Partition] != 0 || s.checkSplitLimit(c.Partition) != nil {
		return result{}
	}
	if k, ok := s.keyspace(d.Keyspace); !ok || !k.splittable(s.version) {
		return result{}
	}
	ids := s.ids
	id := ids.Partition
	ids.Partition++
	s.putIDs(ids)
	s.splits.next[c.Partition] = id
	s.splits.reserved[id] = true
	s.put(idKey(prefixSplit, c.Partition), appendNumber(nil, uint64(id)))
	return result{touched: []kv.PartitionID{c.Partition}}
}

// established reports whether the creation of a keyspace is far enough along for its partitions to
// split. It does not wait for all initial replicas, because one node that is down would prevent
// every split. Only the entries from before sinceEarlySplits require them (see replay.go).
func (k keyspaceRecord) established(v kv.Version) bool {
	return k.Phase == phaseReady || k.Phase == phaseCreating && v >= sinceEarlySplits
}

func (k keyspaceRecord) splittable(v kv.Version) bool {
	return k.established(v) && !k.Sealing && k.Scheme != kv.SchemeRevisioned && !keepsBounds(k.Keyspace, v)
}

// keepsBounds reports whether k is an internal keyspace whose partitions neither split nor merge.
func keepsBounds(k kv.Keyspace, v kv.Version) bool {
	return k.Own() && (k.Name != kv.KeyspaceRequests || v < sinceRequestSplits)
}

// partitionCount returns the number of partitions including reserved IDs, because a split cannot be
// rejected after it has happened.
func (s *state) partitionCount() int { return s.partitions.Len() + len(s.splits.reserved) }

func (s *state) checkSplitLimit(p kv.PartitionID) *kv.Error {
	if n := s.partitionCount(); n >= PartitionsMax && s.splits.next[p] == 0 {
		return kv.LimitError("the number of partitions in the cluster", PartitionsMax, int64(n)+1,
			"drop a keyspace first")
	}
	return nil
}

func sameSpan(a, b *kv.Descriptor) bool {
	return bytes.Equal(a.Span.Start, b.Span.Start) && bytes.Equal(a.Span.End, b.Span.End)
}

// checkSpan rejects a descriptor that would leave a gap or an overlap in the partition map.
func (s *state) checkSpan(old, d *kv.Descriptor) *kv.Error {
	if sameSpan(old, d) {
		return nil
	}
	if s.splits.next[d.Partition] != 0 && bytes.Equal(old.Span.Start, d.Span.Start) && old.Span.Contains(d.Span.End) {
		return nil
	}
	return kv.Errorf(kv.Invalid,
		"the span of partition %d differs between generations %d and %d, but no such split was ordered",
		d.Partition, d.Generation, old.Generation)
}

// putUpperHalf writes the record of the partition that a split has created, and returns its ID. A
// leader splits only at the generation of the core's record, so old is the descriptor that was
// split, even if more generations have followed.
func (s *state) putUpperHalf(old *kv.Descriptor, at kv.Key) kv.PartitionID {
	_, upper := old.Split(at, s.splits.next[old.Partition])
	s.deleteReservation(old.Partition)
	s.putPartition(upper)
	if s.version >= sinceMerges {
		s.putAutomatic(upper.Partition)
	}
	s.splits.newborn[upper.Partition] = upper.NextReplica
	s.put(idKey(prefixNewborn, upper.Partition), appendNumber(nil, uint64(upper.NextReplica)))
	return upper.Partition
}

func (s *state) deleteReservation(p kv.PartitionID) {
	if id, ok := s.splits.next[p]; ok {
		delete(s.splits.next, p)
		delete(s.splits.reserved, id)
		s.del(idKey(prefixSplit, p))
	}
}

func (s *state) deleteNewborn(p kv.PartitionID) {
	if _, ok := s.splits.newborn[p]; ok {
		delete(s.splits.newborn, p)
		s.del(idKey(prefixNewborn, p))
	}
}

// replicasCreated records that each initial replica of a partition created by a split either exists
// or has been removed.
type replicasCreated struct{ Partition kv.PartitionID }

func (*replicasCreated) kind() kind { return kindReplicasCreated }

func (c *replicasCreated) appendBody(b []byte) []byte {
	return binary.AppendUvarint(b, uint64(c.Partition))
}

func (c *replicasCreated) decodeBody(d *kv.Decoder) {
	c.Partition = kv.PartitionID(d.Uvarint(maxUint64))
}

func (c *replicasCreated) apply(s *state) result {
	s.deleteNewborn(c.Partition)
	return result{touched: []kv.PartitionID{c.Partition}}
}

func (s *state) verifySplits() error {
	if len(s.splits.next) != len(s.splits.reserved) {
		return kv.Errorf(kv.Corruption, "two splits have reserved the same partition ID")
	}
	for _, p := range sortedKeys(s.splits.next) {
		id := s.splits.next[p]
		_, known := s.partition(p)
		if _, taken := s.partition(id); !known || taken || id == 0 || id >= s.ids.Partition {
			return kv.Errorf(kv.Corruption,
				"partition %d has reserved ID %d for a split, but the partition does not exist, or the ID is in use or was never allocated",
				p, id)
		}
	}
	for _, p := range sortedKeys(s.splits.newborn) {
		if _, ok := s.partition(p); !ok {
			return kv.Errorf(kv.Corruption, "partition %d is marked as created by a split, but has no record", p)
		}
	}
	return nil
}
