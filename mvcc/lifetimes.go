package mvcc

import (
	"bytes"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// The lifetime index finds the versions that expire (rule T29). It is derived from the versions, in the
// same batch. A version has one entry for its TTL and one for its lease:
//
//	[kindLifetime][full key][0x00][^version][mark][suffix length] = the lease ID, or nothing
//
// The mark is the end of the TTL, or leasedMark. A block property over it lets a search skip blocks.
// An entry only says that its key is worth a look, because a newer version may have replaced its own.

const (
	lifetimeSuffixBytes = 8 + 8 + 1
	leasedMark          = kv.Timestamp(1 << 63) // above the end of every TTL

	// propertyMark is the interval of the marks in a block. Its name is part of the on-disk format.
	propertyMark = "kvd.lifetime"
)

func appendLifetimeKey(dst []byte, k kv.Key, version, mark kv.Timestamp) []byte {
	dst = binary.BigEndian.AppendUint64(appendPrefix(dst, kindLifetime, k), ^uint64(version))
	return append(binary.BigEndian.AppendUint64(dst, uint64(mark)), lifetimeSuffixBytes)
}

// splitLifetimeKey decodes the engine key of an entry. The returned full key aliases ek.
func splitLifetimeKey(ek []byte) (k kv.Key, version, mark kv.Timestamp, err error) {
	n := len(ek) - lifetimeSuffixBytes
	if n < 2 || ek[0] != kindLifetime || ek[len(ek)-1] != lifetimeSuffixBytes || ek[n-1] != sentinel {
		return nil, 0, 0, kv.Errorf(kv.Corruption, "engine key %x is not a valid lifetime key; replace this replica", ek)
	}
	version = kv.Timestamp(^binary.BigEndian.Uint64(ek[n:]))
	return ek[1 : n-1], version, kv.Timestamp(binary.BigEndian.Uint64(ek[n+8:])), nil
}

// lifetimeEntries calls fn with the entries of a version, in key order. It uses buf for their keys.
func lifetimeEntries(
	buf *[]byte, k kv.Key, version kv.Timestamp, l kv.Lifetime, fn func(ek, value []byte) error,
) error {
	if l.TTL != 0 {
		*buf = appendLifetimeKey((*buf)[:0], k, version, l.Of(version).End())
		if err := fn(*buf, nil); err != nil {
			return err
		}
	}
	if l.Lease == 0 {
		return nil
	}
	*buf = appendLifetimeKey((*buf)[:0], k, version, leasedMark)
	return fn(*buf, binary.AppendUvarint(nil, uint64(l.Lease)))
}

// markMapper computes propertyMark. Like versionMapper, it includes Pebble's point deletions.
type markMapper struct{ noRangeKeys }

// MapPointKey returns the interval that contains only the mark of an entry.
func (markMapper) MapPointKey(k pebble.InternalKey, _ []byte) (sstable.BlockInterval, error) {
	if len(k.UserKey) == 0 || k.UserKey[0] != kindLifetime {
		return sstable.BlockInterval{}, nil
	}
	_, _, mark, err := splitLifetimeKey(k.UserKey)
	if err != nil {
		return sstable.BlockInterval{}, nil // reading the malformed key returns an error
	}
	return sstable.BlockInterval{Lower: uint64(mark), Upper: uint64(mark) + 1}, nil
}

// Expiring is a key whose version has a lifetime.
type Expiring struct {
	Key     kv.Key
	Version kv.Timestamp
	Life    kv.Lifetime // with an explicit Start
}

// NoteExpiring makes the batch append the versions with lifetimes that are written from now on to list,
// which may be nil.
func (b *Batch) NoteExpiring(list *[]Expiring) { b.expiring = list }

// indexLifetime adds a version that has a lifetime to the index.
func (b *Batch) indexLifetime(k kv.Key, v *Version) error {
	if b.expiring != nil {
		*b.expiring = append(*b.expiring, Expiring{Key: bytes.Clone(k), Version: v.Timestamp, Life: v.Lifetime()})
	}
	return lifetimeEntries(&b.key, k, v.Timestamp, v.Life, b.set)
}

// Expire writes a tombstone at ts that marks the expiry of x, which must be its key's newest version.
func (b *Batch) Expire(x Expiring, ts kv.Timestamp) error {
	if err := b.Write(x.Key, Version{Timestamp: ts, Tombstone: true, Expired: true}); err != nil {
		return err
	}
	return lifetimeEntries(&b.key, x.Key, x.Version, x.Life, func(ek, _ []byte) error {
		return wrapError("deleting a lifetime", b.deleteKey(ek))
	})
}

// LifetimeOf returns the timestamp and the lifetime of the newest version of k, without copying its value.
// The result has no Version if there is none.
func (r *Reader) LifetimeOf(k kv.Key) (Expiring, error) {
	r.key = appendDataKey(r.key[:0], k, MaxTimestamp)
	if !r.seekPrefix() {
		return Expiring{Key: k}, wrapError("reading a key", r.it.Error())
	}
	v, _, err := r.version()
	return Expiring{Key: k, Version: v.Timestamp, Life: v.Lifetime()}, err
}

// ExpiringArgs specifies a search of the lifetime index.
type ExpiringArgs struct {
	Span kv.Span
	// From and To select the TTLs whose kv.Lifetime.End lies between them, inclusively.
	From, To kv.Timestamp
	// Leased, if not nil, selects versions by their leases instead.
	Leased func(kv.LeaseID) bool
	// Examined limits the entries that the search visits. 0 means no limit.
	Examined int
}

// FindExpiring calls fn, in key order, with the newest version of each key that has a selected entry, until
// fn returns false. That version has a lifetime, but not necessarily the selected one. FindExpiring returns
// the key at which to continue, or nil if the span is exhausted.
func (r *Reader) FindExpiring(a ExpiringArgs, fn func(Expiring) bool) (resume kv.Key, err error) {
	if a.Leased != nil {
		a.From = leasedMark
		a.To = leasedMark
	}
	if a.Span.IsEmpty() || a.From > a.To {
		return nil, nil
	}
	it, err := r.lifetimes(a.Span, a.From, a.To)
	if err != nil {
		return nil, err
	}
	defer r.closeIterator(it)
	var last kv.Key
	examined := 0
	for ok := it.First(); ok; examined++ {
		k, _, mark, err := splitLifetimeKey(it.Key())
		if err != nil {
			return nil, err
		}
		// A search ends only between two keys, so that the next one makes progress.
		if a.Examined > 0 && examined >= a.Examined && !bytes.Equal(k, last) {
			return bytes.Clone(k), nil
		}
		last = append(last[:0], k...)
		selected := a.From <= mark && mark <= a.To
		if selected && a.Leased != nil {
			lease := codec.NewReader(it.Value())
			selected = a.Leased(kv.LeaseID(lease.Uvarint()))
		}
		if !selected {
			ok = it.Next()
			continue
		}
		x, err := r.LifetimeOf(bytes.Clone(k))
		if err != nil {
			return nil, err
		}
		if !x.Life.IsZero() && !fn(x) {
			return x.Key.Next(), nil
		}
		ok = r.nextPrefix(it)
	}
	return nil, wrapError("reading the lifetime index", it.Error())
}

// MayExpireAfter reports whether a span may have a TTL whose kv.Lifetime.End is above t.
func (r *Reader) MayExpireAfter(s kv.Span, t kv.Timestamp) (bool, error) {
	it, err := r.lifetimes(s, t+1, leasedMark-1)
	if err != nil {
		return false, err
	}
	defer r.closeIterator(it)
	for ok := it.First(); ok; ok = it.Next() {
		if _, _, mark, err := splitLifetimeKey(it.Key()); err != nil || t < mark && mark < leasedMark {
			return true, err
		}
	}
	return false, wrapError("reading the lifetime index", it.Error())
}

// lifetimes opens an iterator over the entries in a span. It skips most of those whose marks do not lie
// between from and to.
func (r *Reader) lifetimes(s kv.Span, from, to kv.Timestamp) (*pebble.Iterator, error) {
	lo, hi := spanBounds(kindLifetime, s)
	marked := sstable.NewBlockIntervalFilter(propertyMark, uint64(from), uint64(to)+1, nil)
	return r.clone(&pebble.IterOptions{LowerBound: lo, UpperBound: hi, PointKeyFilters: filters(marked)})
}

// lifetimeCollector deletes the entries of the versions that a step of garbage collection deletes.
type lifetimeCollector struct {
	it  *pebble.Iterator // nil if the step's span has no entries
	key []byte
}

func newLifetimeCollector(r *Reader, s kv.Span) (lifetimeCollector, error) {
	lo, hi := spanBounds(kindLifetime, s)
	it, err := r.clone(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil || it.First() {
		return lifetimeCollector{it: it}, err
	}
	defer r.closeIterator(it)
	return lifetimeCollector{}, wrapError("reading the lifetime index", it.Error())
}

// delete deletes the entries of the version with the engine key ek.
func (c *lifetimeCollector) delete(b *Batch, ek []byte) error {
	if c.it == nil {
		return nil
	}
	k, version, err := splitDataKey(ek)
	if err != nil {
		return err
	}
	c.key = appendLifetimeKey(c.key[:0], k, version, 0)
	upToMark := c.key[:len(c.key)-8-1]
	ofVersion := func(ek []byte) bool { return len(ek) == len(c.key) && bytes.HasPrefix(ek, upToMark) }
	for ok := c.it.SeekGE(c.key); ok && ofVersion(c.it.Key()); ok = c.it.Next() {
		if err := b.b.Delete(c.it.Key(), nil); err != nil {
			return err
		}
	}
	return c.it.Error()
}

func (c *lifetimeCollector) close(r *Reader) {
	if c.it != nil {
		r.closeIterator(c.it)
	}
}
