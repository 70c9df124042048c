package mvcc

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// ReplicaState is the persistent metadata of a replica. It is written in the same batches as the
// replica's data, so every view of the store shows a state that the replica has actually been in.
type ReplicaState struct {
	Replica     kv.ReplicaID
	Applied     kv.LogIndex
	AppliedTerm kv.Term
	Descriptor  kv.Descriptor
	ConfState   []byte       // Raft configuration as of Applied; opaque to this package
	GC          kv.Timestamp // GC threshold; reads below it are rejected (rule D6)
	Horizon     kv.Timestamp // outcomes of commits at or below it may be forgotten (rule I2)
	Counters    Counters
	Sealed      bool // the keyspace is being dropped, so leaders reject new work (rule Q2)
	// MergingInto is the ID of the merge for which the partition is frozen, or 0 (rule X13).
	MergingInto kv.PartitionID
}

// Counters holds the estimated size of a partition, as computed by Measure. The caller keeps it up
// to date.
type Counters struct {
	Keys    int64
	Bytes   int64
	Garbage int64 // overwritten versions and tombstones, which GC eventually deletes
}

// ReplicaState returns the current state of partition p's replica, or false if there is no replica.
func (e *Engine) ReplicaState(p kv.PartitionID) (ReplicaState, bool, error) {
	r, err := e.NewReader()
	if err != nil {
		return ReplicaState{}, false, err
	}
	defer r.Close()
	return r.ReplicaState(p)
}

// ReplicaState returns the state of partition p's replica in this view, or false if there is no
// replica. It seeks to each of the three records, because stepping between them would visit the
// obsolete memtable entries that every apply leaves behind.
func (r *Reader) ReplicaState(p kv.PartitionID) (ReplicaState, bool, error) {
	var s ReplicaState
	for _, sub := range [...]byte{stateRecord, stateApplied, stateCounters} {
		r.key = appendStateKey(r.key[:0], p, sub)
		if !r.seekPrefix() {
			if err := r.it.Error(); err != nil || sub == stateRecord {
				return ReplicaState{}, false, wrapError("reading the state of a replica", err)
			}
			continue
		}
		v, err := r.it.ValueAndErr()
		if err != nil {
			return s, false, wrapError("reading the state of a replica", err)
		}
		switch sub {
		case stateRecord:
			err = decodeStateRecord(v, &s)
		case stateApplied:
			s.Applied, s.AppliedTerm, err = decodeApplied(v)
		case stateCounters:
			s.Counters, err = decodeCounters(v)
		}
		if err != nil {
			return s, false, err
		}
	}
	if s.Descriptor.Partition != p {
		return s, false, kv.Errorf(kv.Corruption,
			"the replica state for partition %d has the descriptor of partition %d; replace this replica",
			p, s.Descriptor.Partition)
	}
	return s, true, nil
}

// Applied returns the applied index of partition p's replica in this view, or 0 if there is no
// replica.
func (r *Reader) Applied(p kv.PartitionID) (kv.LogIndex, error) {
	r.key = appendStateKey(r.key[:0], p, stateApplied)
	if !r.seekPrefix() {
		return 0, wrapError("reading an applied index", r.it.Error())
	}
	v, err := r.it.ValueAndErr()
	if err != nil {
		return 0, wrapError("reading an applied index", err)
	}
	index, _, err := decodeApplied(v)
	return index, err
}

// Retained returns the GC threshold and outcome horizon of partition p's replica in this view,
// without decoding the rest of its state. ok is false if there is no replica.
func (r *Reader) Retained(p kv.PartitionID) (gc, horizon kv.Timestamp, ok bool, err error) {
	r.key = appendStateKey(r.key[:0], p, stateRecord)
	if !r.seekPrefix() {
		return 0, 0, false, wrapError("reading the state of a replica", r.it.Error())
	}
	v, err := r.it.ValueAndErr()
	if err != nil {
		return 0, 0, false, wrapError("reading the state of a replica", err)
	}
	c := codec.NewReader(v)
	format := c.Byte()
	c.Uint64() // skip the replica ID
	gc, horizon = kv.Timestamp(c.Uint64()), kv.Timestamp(c.Uint64())
	if format != stateFormat {
		return 0, 0, false, unknownFormat("the format of a replica's state", format, stateFormat)
	}
	if c.Failed() {
		return 0, 0, false, kv.Errorf(kv.Corruption, "the replica state is truncated; replace this replica")
	}
	return gc, horizon, true, nil
}

// Replicas returns the current states of all replicas in the store, ordered by partition.
func (e *Engine) Replicas() ([]ReplicaState, error) {
	r, err := e.NewReader()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var partitions []kv.PartitionID
	err = r.applied(func(p kv.PartitionID, _ kv.LogIndex, _ kv.Term) { partitions = append(partitions, p) })
	if err != nil {
		return nil, err
	}
	states := make([]ReplicaState, 0, len(partitions))
	for _, p := range partitions {
		s, ok, err := r.ReplicaState(p)
		if err != nil {
			return nil, err
		}
		if ok {
			states = append(states, s)
		}
	}
	return states, nil
}

// FlushedReplicaStates calls fn for every replica, in partition order, with the applied index and
// term that would survive a crash.
func (e *Engine) FlushedReplicaStates(fn func(p kv.PartitionID, applied kv.LogIndex, term kv.Term)) error {
	r, err := e.newReader(&pebble.IterOptions{OnlyReadGuaranteedDurable: true})
	if err != nil {
		return err
	}
	defer r.Close()
	return r.applied(fn)
}

// FlushedApplied returns the applied index of partition p that would survive a crash, or 0 if there
// is none. The Raft log may be truncated up to this index (rule 51).
func (e *Engine) FlushedApplied(p kv.PartitionID) (kv.LogIndex, error) {
	key := appendStateKey(nil, p, stateApplied)
	r, err := e.newReader(&pebble.IterOptions{OnlyReadGuaranteedDurable: true})
	if err != nil {
		return 0, err
	}
	defer r.Close()
	v, ok, err := r.raw(key)
	if err != nil || !ok {
		return 0, err
	}
	index, _, err := decodeApplied(v)
	return index, err
}

// applied calls fn with the applied index and term of every replica in this view, in partition
// order.
func (r *Reader) applied(fn func(kv.PartitionID, kv.LogIndex, kv.Term)) error {
	r.setBounds(appendPrefix(nil, kindReplica, nil), appendPrefix(nil, kindReplica+1, nil))
	for ok := r.it.First(); ok; ok = r.it.Next() {
		p, sub, err := splitStateKey(r.it.Key())
		if err != nil {
			return err
		}
		if sub != stateApplied {
			continue
		}
		v, err := r.it.ValueAndErr()
		if err != nil {
			return wrapError("reading the states of replicas", err)
		}
		index, term, err := decodeApplied(v)
		if err != nil {
			return err
		}
		fn(p, index, term)
	}
	return wrapError("reading the states of replicas", r.it.Error())
}

const (
	appliedBytes  = 16
	countersBytes = 24
	// stateFormat is the first byte of the state record.
	stateFormat byte = 1
	// stateSealed is the last byte of a sealed partition's state record.
	stateSealed byte = 1
	// stateFrozen, followed by MergingInto, ends a frozen partition's state record. A partition is never
	// both sealed and frozen.
	stateFrozen byte = 2
)

func appendApplied(dst []byte, index kv.LogIndex, term kv.Term) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(index))
	return binary.BigEndian.AppendUint64(dst, uint64(term))
}

func decodeApplied(b []byte) (kv.LogIndex, kv.Term, error) {
	if len(b) != appliedBytes {
		return 0, 0, kv.Errorf(kv.Corruption,
			"the applied index record has %d bytes, expected %d; replace this replica", len(b), appliedBytes)
	}
	return kv.LogIndex(binary.BigEndian.Uint64(b)), kv.Term(binary.BigEndian.Uint64(b[8:])), nil
}

func appendCounters(dst []byte, c Counters) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.Keys))
	dst = binary.BigEndian.AppendUint64(dst, uint64(c.Bytes))
	return binary.BigEndian.AppendUint64(dst, uint64(c.Garbage))
}

func decodeCounters(b []byte) (Counters, error) {
	if len(b) != countersBytes {
		return Counters{}, kv.Errorf(kv.Corruption,
			"the replica counters have %d bytes, expected %d; replace this replica", len(b), countersBytes)
	}
	c := codec.NewReader(b)
	return readCounters(&c), nil
}

func readCounters(c *codec.Reader) Counters {
	return Counters{Keys: int64(c.Uint64()), Bytes: int64(c.Uint64()), Garbage: int64(c.Uint64())}
}

// appendStateRecord appends all fields of s except the applied index and term and the counters,
// which are separate records.
func appendStateRecord(dst []byte, s *ReplicaState) []byte {
	d := &s.Descriptor
	dst = append(dst, stateFormat)
	dst = binary.BigEndian.AppendUint64(dst, uint64(s.Replica))
	dst = binary.BigEndian.AppendUint64(dst, uint64(s.GC))
	dst = binary.BigEndian.AppendUint64(dst, uint64(s.Horizon))
	dst = kv.AppendBytes(dst, s.ConfState)
	dst = binary.BigEndian.AppendUint64(dst, uint64(d.Partition))
	dst = binary.BigEndian.AppendUint32(dst, uint32(d.Keyspace))
	dst = binary.BigEndian.AppendUint64(dst, uint64(d.Generation))
	dst = binary.BigEndian.AppendUint64(dst, uint64(d.NextReplica))
	dst = kv.AppendBytes(dst, d.Span.Start)
	dst = kv.AppendBytes(dst, d.Span.End)
	dst = binary.AppendUvarint(dst, uint64(len(d.Replicas)))
	for _, r := range d.Replicas {
		dst = binary.BigEndian.AppendUint64(dst, uint64(r.ID))
		dst = binary.BigEndian.AppendUint64(dst, uint64(r.Node))
		dst = append(dst, byte(r.Role))
	}
	if s.MergingInto != 0 {
		dst = binary.BigEndian.AppendUint64(append(dst, stateFrozen), uint64(s.MergingInto))
	}
	if s.Sealed {
		dst = append(dst, stateSealed)
	}
	return dst
}

// decodeStateRecord decodes b into s. The result does not alias b.
func decodeStateRecord(b []byte, s *ReplicaState) error {
	c := codec.NewReader(b)
	if f := c.Byte(); f != stateFormat {
		return unknownFormat("the format of a replica's state", f, stateFormat)
	}
	d := &s.Descriptor
	s.Replica = kv.ReplicaID(c.Uint64())
	s.GC = kv.Timestamp(c.Uint64())
	s.Horizon = kv.Timestamp(c.Uint64())
	s.ConfState = c.BytesCopy()
	d.Partition = kv.PartitionID(c.Uint64())
	d.Keyspace = kv.KeyspaceID(c.Uint32())
	d.Generation = kv.Generation(c.Uint64())
	d.NextReplica = kv.ReplicaID(c.Uint64())
	d.Span.Start = c.BytesCopy()
	d.Span.End = c.BytesCopy()
	const replicaBytes = 17
	for range c.Count(replicaBytes) {
		d.Replicas = append(d.Replicas, kv.Replica{
			ID:   kv.ReplicaID(c.Uint64()),
			Node: kv.NodeID(c.Uint64()),
			Role: kv.Role(c.Byte()),
		})
	}
	if len(c.Rest()) > 0 && c.Rest()[0] == stateFrozen {
		c.Byte()
		s.MergingInto = kv.PartitionID(c.Uint64())
		if s.MergingInto == 0 {
			c.Fail("a frozen replica has no partition to merge into")
		}
	}
	s.Sealed = len(c.Rest()) == 1 && c.Rest()[0] == stateSealed
	if s.Sealed {
		c.Byte()
	}
	return decoded(&c, "the state of a replica")
}
