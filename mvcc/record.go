package mvcc

import (
	"bytes"
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// RecordState is the state of a transaction record.
type RecordState uint8

// The record states are stored on disk.
const (
	RecordCommitted RecordState = 1
	RecordStaging   RecordState = 2 // parallel commit: committed once all participants' locks are durable (rule P5)
)

// Record is the durable record of a cross-partition transaction. It is stored under the
// transaction's anchor key until all participants have confirmed the outcome. Rules H5 and H8 cover
// its use in two-phase commits, and P2 and P6 in parallel commits.
type Record struct {
	kv.Attempt
	State        RecordState
	Timestamp    kv.Timestamp // commit timestamp
	Participants []Participant
}

// Participant identifies a partition in which a transaction holds locks.
type Participant struct {
	Partition kv.PartitionID
	Span      kv.Span // covers the transaction's locks in the partition, to find them after a split
	// Term is the only leader term in which the participant may log its locks for a parallel commit
	// (rule P3). It is 0 in a two-phase commit.
	Term kv.Term
}

const recordFormat byte = 1

func appendRecordKey(dst []byte, anchor kv.Key, id kv.TxID) []byte {
	dst = appendPrefix(dst, kindRecord, anchor)
	dst = append(dst, id[:]...)
	return append(dst, recordSuffixBytes)
}

// splitRecordKey decodes the engine key of a record. The returned anchor key is a copy.
func splitRecordKey(ek []byte) (anchor kv.Key, id kv.TxID, err error) {
	n := len(ek) - recordSuffixBytes
	if n < 2 || ek[0] != kindRecord || ek[len(ek)-1] != recordSuffixBytes || ek[n-1] != sentinel {
		return nil, id, kv.Errorf(kv.Corruption,
			"engine key %x is not a valid transaction record key; replace this replica", ek)
	}
	copy(id[:], ek[n:])
	return append(kv.Key{}, ek[1:n-1]...), id, nil
}

func appendRecord(dst []byte, r *Record) []byte {
	dst = appendAttempt(append(dst, recordFormat, byte(r.State)), &r.Attempt)
	dst = binary.BigEndian.AppendUint64(dst, uint64(r.Timestamp))
	dst = binary.AppendUvarint(dst, uint64(len(r.Participants)))
	for _, p := range r.Participants {
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.Partition))
		dst = binary.BigEndian.AppendUint64(dst, uint64(p.Term))
		dst = kv.AppendBytes(dst, p.Span.Start)
		dst = kv.AppendBytes(dst, p.Span.End)
	}
	return dst
}

// decodeRecord decodes the fields of r that are not part of its engine key.
func decodeRecord(b []byte, r *Record) error {
	c := codec.NewReader(b)
	if f := c.Byte(); f != recordFormat {
		return unknownFormat("the format of a transaction record", f, recordFormat)
	}
	r.State = RecordState(c.Byte())
	if r.State != RecordCommitted && r.State != RecordStaging {
		return unknownFormat("the state in a transaction record",
			byte(r.State), byte(max(RecordCommitted, RecordStaging)))
	}
	readAttempt(&c, &r.Attempt)
	r.Timestamp = kv.Timestamp(c.Uint64())
	const participantBytesMin = 8 + 8 + 1 + 1
	for range c.Count(participantBytesMin) {
		p := Participant{Partition: kv.PartitionID(c.Uint64()), Term: kv.Term(c.Uint64())}
		p.Span.Start = c.BytesCopy()
		p.Span.End = c.BytesCopy()
		r.Participants = append(r.Participants, p)
	}
	return decoded(&c, "a transaction record")
}

// PutRecord writes the record of a transaction that has no record yet.
func (b *Batch) PutRecord(r *Record) error {
	ek, err := b.checkRecord(r)
	if err != nil {
		return err
	}
	if err := b.checkNew(&b.records, ek, r.Anchor); err != nil {
		return err
	}
	b.records.set(ek, appendRecord(nil, r))
	return nil
}

// ReplaceRecord overwrites a transaction's existing record.
func (b *Batch) ReplaceRecord(r *Record) error {
	ek, err := b.checkRecord(r)
	if err != nil {
		return err
	}
	row := b.records.row(ek)
	row.stored = appendRecord(nil, r)
	if row.unwritten {
		return nil
	}
	return b.set(ek, row.stored)
}

// checkRecord validates r and returns its engine key.
func (b *Batch) checkRecord(r *Record) ([]byte, error) {
	if r.State != RecordCommitted && r.State != RecordStaging {
		return nil, kv.Errorf(kv.Internal, "transaction record at key %x has invalid state %d; report this as a bug",
			r.Anchor, r.State)
	}
	return appendRecordKey(nil, r.Anchor, r.ID), nil
}

// DeleteRecord removes a transaction record.
func (b *Batch) DeleteRecord(anchor kv.Key, id kv.TxID) error {
	ek := appendRecordKey(nil, anchor, id)
	neverWritten := b.records.remove(ek)
	if neverWritten {
		return nil
	}
	return wrapError("deleting a record", b.deleteKey(ek))
}

// Records calls fn for each record whose anchor key is in s, ordered by anchor key and transaction
// ID, and stops at the first error.
func (r *Reader) Records(s kv.Span, fn func(*Record) error) error {
	if s.IsEmpty() {
		return nil
	}
	r.setBounds(spanBounds(kindRecord, s))
	for ok := r.it.First(); ok; ok = r.it.Next() {
		var rec Record
		var err error
		if rec.Anchor, rec.ID, err = splitRecordKey(r.it.Key()); err != nil {
			return err
		}
		v, err := r.it.ValueAndErr()
		if err != nil {
			return wrapError("reading records", err)
		}
		if err := decodeRecord(v, &rec); err != nil {
			return err
		}
		if err := fn(&rec); err != nil {
			return err
		}
	}
	return wrapError("reading records", r.it.Error())
}

// RecordOf returns the record of a transaction, or false if there is none.
func (r *Reader) RecordOf(anchor kv.Key, id kv.TxID) (*Record, bool, error) {
	v, ok, err := r.raw(appendRecordKey(nil, anchor, id))
	if err != nil || !ok {
		return nil, false, err
	}
	rec := Record{Attempt: kv.Attempt{ID: id, Anchor: bytes.Clone(anchor)}}
	if err := decodeRecord(v, &rec); err != nil {
		return nil, false, err
	}
	return &rec, true, nil
}
