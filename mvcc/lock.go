package mvcc

import (
	"bytes"
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// Strength is the mode of a lock: exclusive or shared.
type Strength uint8

// The lock strengths are stored on disk and determine the order of a key's locks.
const (
	Exclusive Strength = 1 // write lock: no other transaction may write or validate the key
	Shared    Strength = 2 // read lock: no other transaction may write the key or span
)

// Lock is a durable lock held by a prepared or staged transaction (rules A3 and P2). A key has at
// most one exclusive lock and any number of shared locks. Add locks (rule F10) are stored as exclusive
// locks with WriteAdd, of which a key may have several. LockOn and ExclusiveLocks return only the first.
type Lock struct {
	Key        kv.Key
	Strength   Strength
	kv.Attempt              // the transaction attempt that holds the lock
	End        kv.Key       // if Shared, the lock covers [Key, End); empty means Key only
	Write      kv.WriteKind // set if Exclusive
	Value      []byte       // value of a WritePut, or the delta and bounds of a WriteAdd
	Life       kv.Lifetime  // of a WritePut
	// Staged is the holder's commit timestamp in a parallel commit (rule P2); the holder may still
	// abort. It is 0 in a two-phase commit, where the timestamp is allocated after the prepare.
	Staged kv.Timestamp
}

// The formats of a lock.
const (
	lockFormat         byte = 1
	lockFormatLifetime byte = 2 // Lock.Life follows the other fields; since cluster version 13
)

// Version returns the version that an exclusive lock other than an add lock becomes at timestamp c.
func (l *Lock) Version(c kv.Timestamp, id kv.TxID) Version {
	return Version{Timestamp: c, ID: id, Value: l.Value, Life: l.Life, Tombstone: l.Write == kv.WriteDelete}
}

// appendLockKey appends the engine key of a lock. All locks on a key share the same prefix.
func appendLockKey(dst []byte, k kv.Key, s Strength, id kv.TxID) []byte {
	dst = appendPrefix(dst, kindLock, k)
	dst = append(dst, byte(s))
	dst = append(dst, id[:]...)
	return append(dst, lockSuffixBytes)
}

// splitLockKey decodes the engine key of a lock. The returned full key is a copy.
func splitLockKey(ek []byte) (k kv.Key, s Strength, id kv.TxID, err error) {
	n := len(ek) - lockSuffixBytes
	if n < 2 || ek[0] != kindLock || ek[len(ek)-1] != lockSuffixBytes || ek[n-1] != sentinel {
		return nil, 0, id, kv.Errorf(kv.Corruption, "engine key %x is not a valid lock key; replace this replica", ek)
	}
	s = Strength(ek[n])
	if s != Exclusive && s != Shared {
		return nil, 0, id, unknownFormat("the strength of a lock", byte(s), byte(Shared))
	}
	copy(id[:], ek[n+1:])
	return append(kv.Key{}, ek[1:n-1]...), s, id, nil
}

// appendLock appends the fields of l that are not part of its engine key.
func appendLock(dst []byte, l *Lock) []byte {
	format := lockFormat
	if !l.Life.IsZero() {
		format = lockFormatLifetime
	}
	dst = appendAttempt(append(dst, format), &l.Attempt)
	dst = append(dst, byte(l.Write))
	dst = binary.BigEndian.AppendUint64(dst, uint64(l.Staged))
	dst = kv.AppendBytes(dst, l.Anchor)
	dst = kv.AppendBytes(dst, l.End)
	dst = kv.AppendBytes(dst, l.Value)
	if format == lockFormat {
		return dst
	}
	return kv.AppendLifetime(dst, l.Life)
}

// decodeLock decodes the fields of l that are not part of its engine key.
func decodeLock(b []byte, l *Lock) error {
	c := codec.NewReader(b)
	format := c.Byte()
	if format != lockFormat && format != lockFormatLifetime {
		return unknownFormat("the format of a lock", format, lockFormatLifetime)
	}
	readAttempt(&c, &l.Attempt)
	l.Write = kv.WriteKind(c.Byte())
	if l.Write > kv.WriteAdd {
		return unknownFormat("the kind of write in a lock", byte(l.Write), byte(kv.WriteAdd))
	}
	l.Staged = kv.Timestamp(c.Uint64())
	l.Anchor = c.BytesCopy()
	l.End = c.BytesCopy()
	l.Value = c.BytesCopy()
	if format == lockFormatLifetime {
		l.Life = kv.ReadLifetime(&c)
		if l.Life.IsZero() {
			c.Fail("the lifetime is empty")
		}
	}
	return decoded(&c, "a lock")
}

// appendAttempt appends the fields of a that locks and records encode in the same way, which
// excludes the ID and the anchor key.
func appendAttempt(dst []byte, a *kv.Attempt) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.Partition))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.Term))
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.AsOf))
	return append(dst, a.Age[:]...)
}

func readAttempt(c *codec.Reader, a *kv.Attempt) {
	a.Partition = kv.PartitionID(c.Uint64())
	a.Term = kv.Term(c.Uint64())
	a.AsOf = kv.Timestamp(c.Uint64())
	copy(a.Age[:], c.Take(len(a.Age)))
}

// Locks calls fn for each lock whose key is in s, ordered by key and strength, and stops at the
// first error. It omits shared span locks that start before s.Start.
func (r *Reader) Locks(s kv.Span, fn func(*Lock) error) error {
	return r.locks(s, func(l *Lock) (bool, error) { return true, fn(l) }, r.it.Next)
}

// ExclusiveLocks calls fn for each exclusive lock in s, in key order. It stops at the first error
// or after limit locks; 0 means no limit. It reports whether s has more locks than limit.
// Skipping shared locks is cheap.
func (r *Reader) ExclusiveLocks(s kv.Span, limit int, fn func(*Lock) error) (more bool, err error) {
	found := 0
	// A key's exclusive lock sorts before its shared locks.
	err = r.locks(s, func(l *Lock) (bool, error) {
		if l.Strength != Exclusive {
			return true, nil
		}
		if limit > 0 && found == limit {
			more = true
			return false, nil
		}
		found++
		return true, fn(l)
	}, func() bool { return r.nextPrefix(r.it) })
	return more, err
}

// locks calls fn for the locks in s until fn returns false or an error. next advances the iterator.
func (r *Reader) locks(s kv.Span, fn func(*Lock) (bool, error), next func() bool) error {
	if s.IsEmpty() {
		return nil
	}
	r.setBounds(spanBounds(kindLock, s))
	for ok := r.it.First(); ok; ok = next() {
		l, err := r.lock()
		if err != nil {
			return err
		}
		if more, err := fn(l); err != nil || !more {
			return err
		}
	}
	return wrapError("reading locks", r.it.Error())
}

// LockOf returns the exclusive lock that transaction id holds on k, or false if there is none. It finds
// an existing lock with one seek.
func (r *Reader) LockOf(k kv.Key, id kv.TxID) (*Lock, bool, error) {
	r.key = appendLockKey(r.key[:0], k, Exclusive, id)
	if !r.seekPrefix() || !bytes.Equal(r.it.Key(), r.key) {
		return nil, false, wrapError("reading a lock", r.it.Error())
	}
	l, err := r.lock()
	return l, err == nil, err
}

// LockOn returns the exclusive lock on k, or false if there is none. It steps over the key's deleted
// locks that are not compacted yet, of which a hot key has thousands, so prefer LockOf.
func (r *Reader) LockOn(k kv.Key) (*Lock, bool, error) {
	r.key = appendPrefix(r.key[:0], kindLock, k)
	if !r.seekPrefix() {
		return nil, false, wrapError("reading a lock", r.it.Error())
	}
	if _, s, _, err := splitLockKey(r.it.Key()); err != nil || s != Exclusive {
		return nil, false, err
	}
	l, err := r.lock()
	return l, err == nil, err
}

// lock decodes the lock at the iterator's position.
func (r *Reader) lock() (*Lock, error) {
	var l Lock
	var err error
	if l.Key, l.Strength, l.ID, err = splitLockKey(r.it.Key()); err != nil {
		return nil, err
	}
	v, err := r.it.ValueAndErr()
	if err != nil {
		return nil, wrapError("reading locks", err)
	}
	if err := decodeLock(v, &l); err != nil {
		return nil, err
	}
	return &l, nil
}
