package command

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// This file encodes and decodes the commands of two-phase and parallel commit. The format is
// documented at Kind.

func AttemptLen(a *kv.Attempt) int {
	return len(a.ID) + 8 + 8 + len(a.Age) + UvarintLen(uint64(a.Partition)) + BytesLen(a.Anchor)
}

func appendAttempt(dst []byte, a *kv.Attempt) []byte {
	dst = append(dst, a.ID[:]...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.Term))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.AsOf))
	dst = append(dst, a.Age[:]...)
	dst = binary.AppendUvarint(dst, uint64(a.Partition))
	return AppendBytes(dst, a.Anchor)
}

func AppendPrepareHeader(dst []byte, a *kv.Attempt, locks int) []byte {
	dst = appendAttempt(append(dst, byte(KindPrepare)), a)
	return binary.AppendUvarint(dst, uint64(locks))
}

func appendExclusive(dst []byte, v *Version) []byte {
	return v.append(append(dst, byte(mvcc.Exclusive)))
}

func appendAddLock(dst []byte, key kv.Key, addition []byte) []byte {
	return AppendBytes(AppendBytes(append(dst, byte(mvcc.Exclusive), versionKindAdd), key), addition)
}

// AppendShared encodes a shared lock. The span of a key lock has no End.
func AppendShared(dst []byte, s kv.Span) []byte {
	dst = AppendBytes(append(dst, byte(mvcc.Shared)), s.Start)
	return AppendBytes(dst, s.End)
}

func participantLen(p mvcc.Participant) int {
	return UvarintLen(uint64(p.Partition)) + UvarintLen(uint64(p.Term)) + BytesLen(p.Span.Start) + BytesLen(p.Span.End)
}

// RecordHeaderLen returns the number of bytes that AppendRecordHeader appends.
func RecordHeaderLen(a *kv.Attempt, where []mvcc.Participant) int {
	n := 1 + AttemptLen(a) + 8 + UvarintLen(uint64(len(where)))
	for _, p := range where {
		n += participantLen(p)
	}
	return n
}

// AppendRecordHeader encodes the fields that precede the versions of a record command, or the locks
// of a stage or decide command.
func AppendRecordHeader(dst []byte, kind Kind, a *kv.Attempt, c kv.Timestamp, where []mvcc.Participant) []byte {
	dst = appendAttempt(append(dst, byte(kind)), a)
	dst = binary.BigEndian.AppendUint64(dst, uint64(c))
	dst = binary.AppendUvarint(dst, uint64(len(where)))
	for _, p := range where {
		dst = binary.AppendUvarint(dst, uint64(p.Partition))
		dst = binary.AppendUvarint(dst, uint64(p.Term))
		dst = AppendBytes(dst, p.Span.Start)
		dst = AppendBytes(dst, p.Span.End)
	}
	return dst
}

// AppendResolveHeader encodes the fields of a resolve command that precede its locks.
func AppendResolveHeader(dst []byte, id kv.TxID, c kv.Timestamp, first bool) []byte {
	return appendOutcome(dst, KindResolve, id, c, first)
}

func appendOutcome(dst []byte, kind Kind, id kv.TxID, c kv.Timestamp, first bool) []byte {
	dst = append(append(dst, byte(kind)), id[:]...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(c))
	if first {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// appendTransaction implements Append for transaction, barrier and seal commands.
func appendTransaction(dst []byte, c *Command) []byte {
	switch c.Kind {
	case KindPrepare:
		dst = AppendPrepareHeader(dst, &c.Attempt, len(c.Locks))
		dst = appendLocks(dst, c.Locks)
	case KindStage:
		dst = AppendRecordHeader(dst, KindStage, &c.Attempt, c.Timestamp, c.Participants)
		dst = appendLocks(binary.AppendUvarint(dst, uint64(len(c.Locks))), c.Locks)
	case KindDecide:
		dst = AppendRecordHeader(dst, KindDecide, &c.Attempt, c.Timestamp, c.Participants)
		dst = appendLockKeys(dst, c.Locks)
	case KindRecord:
		dst = AppendRecordHeader(dst, KindRecord, &c.Attempt, c.Timestamp, c.Participants)
		dst = binary.AppendUvarint(dst, uint64(len(c.Versions)))
		dst = appendVersions(dst, c.Versions)
	case KindResolve:
		dst = AppendResolveHeader(dst, c.ID, c.Timestamp, c.First)
		dst = appendLockKeys(dst, c.Locks)
	case KindFold:
		dst = appendLockKeys(appendOutcome(dst, KindFold, c.ID, c.Timestamp, c.First), c.Locks)
		dst = appendVersions(binary.AppendUvarint(dst, uint64(len(c.Versions))), c.Versions)
	case KindForget:
		dst = append(append(dst, byte(KindForget)), c.ID[:]...)
		dst = AppendBytes(dst, c.Anchor)
	case KindBarrier, KindSeal:
		dst = append(dst, byte(c.Kind))
	}
	return dst
}

func appendLocks(dst []byte, locks []mvcc.Lock) []byte {
	for i := range locks {
		k := &locks[i]
		if k.Write == kv.WriteAdd {
			dst = appendAddLock(dst, k.Key, k.Value)
		} else if k.Strength == mvcc.Exclusive {
			v := Version{Key: k.Key, Value: k.Value, Life: k.Life, Tombstone: k.Write == kv.WriteDelete}
			dst = appendExclusive(dst, &v)
		} else {
			dst = AppendShared(dst, kv.Span{Start: k.Key, End: k.End})
		}
	}
	return dst
}

func appendLockKeys(dst []byte, locks []mvcc.Lock) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(locks)))
	for i := range locks {
		dst = AppendBytes(append(dst, byte(locks[i].Strength)), locks[i].Key)
	}
	return dst
}

func (d *decoder) attempt(a *kv.Attempt) {
	d.id(&a.ID)
	a.Term = kv.Term(d.Uint64())
	a.AsOf = kv.Timestamp(d.Uint64())
	copy(a.Age[:], d.Take(len(a.Age)))
	a.Partition = kv.PartitionID(d.Uvarint())
	a.Anchor = d.bytes()
	if len(a.Anchor) == 0 || a.Partition == 0 {
		d.Fail("missing anchor key or partition")
	}
}

func (d *decoder) id(id *kv.TxID) {
	copy(id[:], d.Take(len(id)))
	if id.IsZero() {
		d.Fail("missing transaction ID")
	}
}

// transaction decodes the body of a transaction, barrier or seal command.
func (d *decoder) transaction(c *Command) {
	switch c.Kind {
	case KindPrepare:
		d.attempt(&c.Attempt)
		d.locks(c)
	case KindRecord:
		d.attempt(&c.Attempt)
		c.Timestamp = d.timestamp()
		d.participants(c)
		c.Versions = d.optionalVersions(c.Versions)
	case KindStage:
		d.attempt(&c.Attempt)
		c.Timestamp = d.timestamp()
		d.participants(c)
		d.locks(c)
	case KindDecide:
		d.attempt(&c.Attempt)
		c.Timestamp = kv.Timestamp(d.Uint64())
		d.participants(c)
		d.lockKeys(c)
	case KindResolve, KindFold:
		d.id(&c.ID)
		c.Timestamp = kv.Timestamp(d.Uint64())
		c.First = d.bool()
		d.lockKeys(c)
		if c.Kind == KindFold {
			c.Versions = d.optionalVersions(c.Versions)
		}
	case KindForget:
		d.id(&c.ID)
		c.Anchor = d.bytes()
	case KindBarrier, KindSeal:
	default:
		d.unknown("unknown command kind")
	}
}

func (d *decoder) bool() bool {
	b := d.Byte()
	if b > 1 {
		d.Fail("invalid boolean")
	}
	return b == 1
}

func (d *decoder) participants(c *Command) {
	for range d.Count(4) {
		c.Participants = append(c.Participants, mvcc.Participant{
			Partition: kv.PartitionID(d.Uvarint()),
			Term:      kv.Term(d.Uvarint()),
			Span:      kv.Span{Start: d.bytes(), End: d.bytes()},
		})
	}
}

func (d *decoder) lockKeys(c *Command) {
	for range d.Count(2) {
		c.Locks = append(c.Locks, mvcc.Lock{Strength: d.strength(), Key: d.bytes()})
	}
}

func (d *decoder) strength() mvcc.Strength {
	s := mvcc.Strength(d.Byte())
	if s != mvcc.Exclusive && s != mvcc.Shared {
		d.unknown("unknown lock strength")
	}
	return s
}

func (d *decoder) locks(c *Command) {
	for range d.Count(3) {
		k := mvcc.Lock{Attempt: c.Attempt, Strength: d.strength(), Staged: c.Timestamp}
		if k.Strength == mvcc.Shared {
			k.Key = d.bytes()
			if end := d.bytes(); len(end) > 0 {
				k.End = end
			}
		} else if rest := d.Rest(); len(rest) > 0 && rest[0] == versionKindAdd {
			d.Byte()
			k.Key = d.bytes()
			k.Value = d.bytes()
			k.Write = kv.WriteAdd
			if _, err := DecodeAddition(k.Value); err != nil {
				d.Fail("invalid add lock")
			}
		} else {
			v := d.version()
			k.Key = v.Key
			k.Value = v.Value
			k.Life = v.Life
			k.Write = kv.WritePut
			if v.Tombstone {
				k.Write = kv.WriteDelete
			}
		}
		c.Locks = append(c.Locks, k)
	}
}
