package core

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// A merge of the neighbors P and R into M changes the applied state with three commands:
//   - reserveMerge allocates the ID of M, and writes the merge's record.
//   - decideMerge replaces the records of P and R by that of M, or deletes the merge's record.
//   - forgetMerge deletes the merge's record once each first replica of M exists or was removed.

// mergeRecord is the applied state of a merge.
type mergeRecord struct {
	lower, upper kv.PartitionID
	merged       *kv.Descriptor // the first descriptor of M
	term         kv.Term        // the first term of M; 0 until the merge is committed
}

func (s *state) putMerge(r *mergeRecord) {
	s.merges[r.merged.Partition] = r
	b := appendNumbers([]byte{valueFormat}, uint64(r.lower), uint64(r.upper), uint64(r.term))
	s.put(idKey(prefixMerge, r.merged.Partition), kv.AppendDescriptor(b, r.merged))
}

func decodeMergeRecord(d *kv.Decoder) *mergeRecord {
	return &mergeRecord{
		lower:  decodePartitionID(d),
		upper:  decodePartitionID(d),
		term:   kv.Term(d.Uvarint(maxUint64)),
		merged: d.Descriptor(),
	}
}

func appendNumbers(b []byte, all ...uint64) []byte {
	for _, n := range all {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func decodePartitionID(d *kv.Decoder) kv.PartitionID { return kv.PartitionID(d.Uvarint(maxUint64)) }

func (s *state) putAutomatic(p kv.PartitionID) {
	s.automatic[p] = true
	s.put(idKey(prefixAutomatic, p), []byte{valueFormat})
}

// converts reports whether a replica of the merged partition is made from two frozen ones. r may be
// nil.
func (r *mergeRecord) converts(x kv.Replica) bool { return r != nil && x.ID < r.merged.NextReplica }

func (r *mergeRecord) order() *ConvertOrder {
	return &ConvertOrder{Partition: r.lower, Lower: r.lower, Upper: r.upper, Merged: r.merged, Term: r.term}
}

// awaitsConversion reports whether a node may still need its replica of a merged partition (rule
// X17). A node that has crashed after its conversion does not, and cannot truncate its log until
// the drop.
func (s *state) awaitsConversion(reported *partitionTable, p kv.PartitionID, n kv.NodeID) bool {
	for id, r := range s.merges { // at most one committed merge names p, so the order has no effect
		if d, committed := s.partition(id); committed && (r.lower == p || r.upper == p) {
			x, member := d.ReplicaOn(n)
			return member && r.converts(x) && !slices.Contains(reported.peek(id).exist, x.ID)
		}
	}
	return false
}

// Retired reports whether a partition ID was allocated, and can never have a record again. That is
// final, so it also works on a machine that is not the leader.
func (m *Machine) Retired(p kv.PartitionID) bool {
	s := m.state
	return p < s.ids.Partition && s.byID[p] == nil && !s.splits.reserved[p] && s.merges[p] == nil
}

// onlyIn returns the nodes that have a replica of a, but none of b.
func onlyIn(a, b *kv.Descriptor) (nodes []kv.NodeID) {
	for _, r := range a.Replicas {
		if _, ok := b.ReplicaOn(r.Node); !ok {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// mergeable reports whether two partitions are neighbors in a live keyspace, with voters on the
// same nodes and without an alarm. Either may be nil.
func (s *state) mergeable(lower, upper *kv.Descriptor) bool {
	unfit := func(d *kv.Descriptor) bool {
		return d == nil || s.dropped(d) || hasLearner(d) || s.compared.alarms[d.Partition].text != ""
	}
	return !unfit(lower) && !unfit(upper) &&
		lower.Keyspace == upper.Keyspace && bytes.Equal(lower.Span.End, upper.Span.Start) &&
		len(lower.Replicas) == len(upper.Replicas) && len(onlyIn(lower, upper)) == 0
}

func newMergeCommand(k kind) command {
	switch k {
	case kindReserveMerge:
		return &reserveMerge{}
	case kindDecideMerge:
		return &decideMerge{}
	case kindForgetMerge:
		return &forgetMerge{}
	case kindKeepBoundary:
		return &keepBoundary{}
	}
	return nil
}

// reserveMerge begins a merge (rule X11). Its result lists both partitions if it has succeeded.
type reserveMerge struct{ Lower, Upper kv.PartitionID }

func (*reserveMerge) kind() kind { return kindReserveMerge }

func (c *reserveMerge) appendBody(b []byte) []byte {
	return appendNumbers(b, uint64(c.Lower), uint64(c.Upper))
}

func (c *reserveMerge) decodeBody(d *kv.Decoder) {
	c.Lower = decodePartitionID(d)
	c.Upper = decodePartitionID(d)
}

func (c *reserveMerge) apply(s *state) result {
	lower, upper := s.byID[c.Lower], s.byID[c.Upper]
	if !s.mergeable(lower, upper) {
		return result{}
	}
	ids, d := s.ids, lower.Clone()
	d.Partition = ids.Partition
	d.Span.End = slices.Clone(upper.Span.End)
	d.Generation = max(lower.Generation, upper.Generation) + 2 // the freezes take one generation
	ids.Partition++
	s.putIDs(ids)
	s.putMerge(&mergeRecord{lower: c.Lower, upper: c.Upper, merged: d})
	return result{touched: []kv.PartitionID{c.Lower, c.Upper}}
}

// decideMerge commits or aborts a merge. Only the first decision counts (rule X15).
type decideMerge struct {
	Merged    kv.PartitionID
	Term      kv.Term // the first term of the merged partition; 0 aborts
	Requested bool    // the merge may remove an explicit boundary
}

func (*decideMerge) kind() kind { return kindDecideMerge }

func (c *decideMerge) appendBody(b []byte) []byte {
	b = appendNumbers(b, uint64(c.Merged), uint64(c.Term))
	if c.Requested {
		return append(b, 1)
	}
	return append(b, 0)
}

func (c *decideMerge) decodeBody(d *kv.Decoder) {
	c.Merged = decodePartitionID(d)
	c.Term = kv.Term(d.Uvarint(maxUint64))
	c.Requested = d.Uvarint(1) == 1
}

func (c *decideMerge) apply(s *state) result {
	r := s.merges[c.Merged]
	if r == nil || r.term != 0 {
		return result{}
	}
	lower, upper := s.byID[r.lower], s.byID[r.upper]
	// A drop, an alarm or an administrator's split at this boundary may have been applied since the
	// reservation. Each of them turns the commit into an abort.
	if c.Term == 0 || !s.mergeable(lower, upper) || !c.Requested && !s.automatic[r.upper] {
		deleteRecord(s, s.merges, prefixMerge, c.Merged)
		return result{}
	}
	if s.automatic[r.lower] {
		s.putAutomatic(c.Merged)
	}
	// A merge may delete the keyspace's lowest partition ID, so the first one saves it. Commit
	// tokens can still name merged partitions, and that ID tells those from the partitions of a
	// dropped keyspace of the same name.
	if k, _ := s.keyspace(lower.Keyspace); k.FirstPartition == 0 {
		k.FirstPartition = slices.Min(s.idsOf(k.Keyspace))
		s.putKeyspace(k)
	}
	s.deletePartition(lower)
	s.deletePartition(upper)
	s.putPartition(r.merged)
	r.term = c.Term
	s.putMerge(r)
	return result{touched: []kv.PartitionID{r.lower, r.upper, c.Merged}}
}

// mergeTarget is the body of the commands that only name a partition.
type mergeTarget struct{ Partition kv.PartitionID }

func (c *mergeTarget) appendBody(b []byte) []byte { return appendNumbers(b, uint64(c.Partition)) }
func (c *mergeTarget) decodeBody(d *kv.Decoder)   { c.Partition = decodePartitionID(d) }

// forgetMerge records that no node is due to convert its replicas any more.
type forgetMerge struct{ mergeTarget }

func (*forgetMerge) kind() kind { return kindForgetMerge }

func (c *forgetMerge) apply(s *state) result {
	deleteRecord(s, s.merges, prefixMerge, c.Partition)
	return result{}
}

// keepBoundary makes a partition's start key an explicit boundary (rule X19).
type keepBoundary struct{ mergeTarget }

func (*keepBoundary) kind() kind { return kindKeepBoundary }

func (c *keepBoundary) apply(s *state) result {
	deleteRecord(s, s.automatic, prefixAutomatic, c.Partition)
	return result{}
}
