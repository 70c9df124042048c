package mvcc

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// A change list names the keys of all versions in some consecutive revisions of a revisioned
// keyspace. Versions are sorted by key, so without the lists a watcher that is behind would scan its
// whole range for each page. A list also holds a copy of each short value, because looking one up
// among many keys loads a block, which costs several times as much as the rest of its event.
//
//	key:   [keyspace 4][last revision 8]
//	value: [revision before the first 8], then an entry for each version
//	entry: optionally [0][stored value, bytes], then [revisions since that, uvarint][user key, bytes]
const (
	// changeListBytes is the size from which a list ends with its current revision. It keeps most
	// lists out of blob files.
	changeListBytes = BlobValueBytesDefault * 3 / 4
	// changeListBytesMax is the maximum size of a list. A revision with more keys is not listed.
	changeListBytesMax = 96 << 10
	// listedValueBytesMax is the size of the longest stored value that a list copies. Copying longer
	// ones would double the space of most histories.
	listedValueBytesMax = 256
	// listedValuesBelow is the size from which a list copies no more values, and only names keys.
	listedValuesBelow = 32 << 10
)

func appendChangeListKey(dst []byte, k kv.KeyspaceID, last kv.Timestamp) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, kindChangeList), uint32(k))
	return append(binary.BigEndian.AppendUint64(dst, uint64(last)), sentinel)
}

const changeListKeyBytes = 1 + kv.KeyspacePrefixBytes + 8 + 1

// changeListWriter builds the change lists of a batch. The batch must write all versions of a
// revision together, and the revisions of a keyspace in ascending order.
type changeListWriter struct {
	keyspace    kv.KeyspaceID
	after, last kv.Timestamp // the current list covers the revisions in (after, last]
	value       []byte       // empty if there is no current list
	lastAt      int          // offset in value of the first key of the revision last
	unlisted    bool         // the revision last has too many keys
}

// add appends a version to the current list. A reader takes a list for the complete set of versions
// in (after, last], so a list ends only between two revisions and never spans a revision that this
// batch did not write. Revisions that no list covers are found by a scan.
func (w *changeListWriter) add(b *Batch, k kv.Key, ts kv.Timestamp, stored []byte) error {
	if same := k.Keyspace() == w.keyspace; !same || ts != w.last || len(w.value) == 0 && !w.unlisted {
		if !same || ts != w.last+1 || len(w.value) >= changeListBytes {
			if err := w.finish(b); err != nil {
				return err
			}
		}
		if len(w.value) == 0 {
			w.keyspace = k.Keyspace()
			w.after = ts - 1
			w.value = binary.BigEndian.AppendUint64(w.value, uint64(w.after))
		}
		w.last = ts
		w.lastAt = len(w.value)
		w.unlisted = false
	}
	if w.unlisted {
		return nil
	}
	if len(stored) <= listedValueBytesMax && len(w.value) < listedValuesBelow {
		w.value = kv.AppendBytes(append(w.value, 0), stored)
	}
	w.value = kv.AppendBytes(binary.AppendUvarint(w.value, uint64(ts-w.after)), k[kv.KeyspacePrefixBytes:])
	if len(w.value) <= changeListBytesMax {
		return nil
	}
	// The revision does not fit. Take back its entries, end the list with the previous revision,
	// and ignore the remaining keys of this one. A list with only some of them would hide the
	// others.
	w.value = w.value[:w.lastAt]
	w.last = ts - 1
	err := w.finish(b)
	w.last = ts
	w.unlisted = true
	return err
}

// finish writes the current list, if there is one.
func (w *changeListWriter) finish(b *Batch) error {
	value := w.value
	w.value = value[:0]
	if len(value) == 0 || w.last == w.after {
		return nil
	}
	var key [changeListKeyBytes]byte
	return b.set(appendChangeListKey(key[:0], w.keyspace, w.last), value)
}

// changeList is a stored list of the revisions in (after, last].
type changeList struct {
	after, last kv.Timestamp
	entries     codec.Reader
}

func decodeChangeList(ek, value []byte) (changeList, error) {
	l := changeList{entries: codec.NewReader(value)}
	l.after = kv.Timestamp(l.entries.Uint64())
	if len(ek) == changeListKeyBytes {
		l.last = kv.Timestamp(binary.BigEndian.Uint64(ek[1+kv.KeyspacePrefixBytes:]))
	}
	if l.entries.Failed() || l.after >= l.last {
		return l, kv.Errorf(kv.Corruption, "cannot decode the change list with the engine key %x; replace this replica",
			ek)
	}
	return l, nil
}

// each calls fn with the revision and the user key of each version, in the order of the revisions.
// stored is empty unless the list has a copy of the version's value.
func (l *changeList) each(fn func(ts kv.Timestamp, key, stored []byte) error) error {
	for c := &l.entries; len(c.Rest()) > 0 && !c.Failed(); {
		var stored []byte
		since := c.Uvarint()
		if since == 0 {
			stored, since = c.Bytes(), c.Uvarint()
		}
		key := c.Bytes()
		if c.Failed() || since == 0 || since > uint64(l.last-l.after) {
			c.Fail("an entry is outside the list's revisions")
		} else if err := fn(l.after+kv.Timestamp(since), key, stored); err != nil {
			return err
		}
	}
	return decoded(&l.entries, "a change list")
}

// trimChangeLists deletes the lists of a span's keyspace that end at or below a revision.
func (b *Batch) trimChangeLists(s kv.Span, upTo kv.Timestamp) error {
	k := s.Start.Keyspace()
	if !k.Revisioned() {
		return nil
	}
	lo, hi := appendChangeListKey(nil, k, 0), appendChangeListKey(nil, k, upTo+1)
	if some, err := b.e.holds(lo, hi); err != nil || !some {
		return err
	}
	return wrapError("deleting change lists", b.b.DeleteRange(lo, hi, nil))
}

// The lists are the quicker way to the changes of a large span, and a scan to those of a small span
// in a busy keyspace. findListed tries both in turn, with allowances that double, so it takes at most
// a few times as long as the quicker one.
const (
	listedFirst      = 8 << 10 // entries of lists that the first turn may pass over
	listedPerScanned = 8       // entries that cost about as much as one scanned version
)

// findListed is like find for a span within one revisioned keyspace.
func (c *changeScan) findListed(s kv.Span) error {
	k, upTo := s.Start.Keyspace(), c.upTo
	lists, err := c.r.clone(&pebble.IterOptions{
		LowerBound: appendChangeListKey(nil, k, c.after+1),
		UpperBound: appendChangeListKey(nil, k, MaxTimestamp),
	})
	if err != nil {
		return err
	}
	defer c.r.closeIterator(lists)
	// With the filter, a lookup does not load the blocks that hold a key's older versions.
	versions, err := c.r.clone(&pebble.IterOptions{PointKeyFilters: filters(versionsBetween(c.after, upTo))})
	if err != nil {
		return err
	}
	defer c.r.closeIterator(versions)
	x := listedScan{c: c, span: s, versions: versions, key: kv.MakeKey(k, nil), listed: c.after, batch: lookupsFirst}
	allowed := c.r.e.opts.listedFirst
	for ok := lists.First(); ok && !c.dropped && x.listed < upTo; ok = lists.Next() {
		if x.passed >= allowed {
			if err := x.lookUp(); err != nil || c.dropped {
				return err
			}
			// Try the scan on a copy, so that an unfinished trial leaves the candidates unchanged.
			// A scan runs in key order, so its partial result is complete for no timestamp.
			trial := *c
			trial.found = append([]foundVersion(nil), c.found...)
			trial.lookedMax = c.looked + allowed/listedPerScanned
			if err := trial.find(); err != nil || trial.looked <= trial.lookedMax {
				*c = trial
				return err
			}
			allowed *= 2
		}
		if err := x.takeList(lists, upTo); err != nil {
			return err
		}
	}
	if err := lists.Error(); err != nil {
		return wrapError("reading change lists", err)
	}
	if err := x.lookUp(); err != nil || c.dropped || c.after >= upTo {
		return err
	}
	// No list covers the remaining revisions.
	return c.findBehind(s)
}

// The versions that the lists name are looked up in batches, in key order. Consecutive lookups then
// share the blocks and the iterator positions of each level.
const (
	lookupsFirst = 64      // size of the first batch, which shows how many versions fill the page
	lookupsMax   = 8 << 10 // size of any batch
)

// listedScan looks up the versions that change lists name, for a changeScan.
type listedScan struct {
	c        *changeScan
	span     kv.Span
	versions *pebble.Iterator
	key      kv.Key // the current full key
	passed   int    // entries of lists seen so far

	listed  kv.Timestamp // the versions in (c.after, listed] form the batch
	pending [][]byte     // the engine keys of those whose values the lists lack
	copied  int          // the number of the others, which are already candidates
	batch   int          // size at which the batch is looked up
}

// takeList adds the versions of the list at the iterator's position to the batch. It first scans for
// the versions between the previous list and this one, if there is a gap. A snapshot leaves a long one.
func (x *listedScan) takeList(lists *pebble.Iterator, upTo kv.Timestamp) error {
	c := x.c
	value, err := lists.ValueAndErr()
	if err != nil {
		return wrapError("reading a change list", err)
	}
	l, err := decodeChangeList(lists.Key(), value)
	if err != nil {
		return err
	}
	if l.after > x.listed {
		if err := x.lookUp(); err != nil || c.dropped {
			return err
		}
		c.upTo = min(l.after, upTo)
		if err := c.findBehind(x.span); err != nil || c.dropped {
			return err
		}
		c.upTo = upTo
	}
	if err := l.each(x.take); err != nil {
		return err
	}
	x.listed = l.last
	if len(x.pending)+x.copied < x.batch {
		return nil
	}
	return x.lookUp()
}

func (x *listedScan) take(ts kv.Timestamp, key, stored []byte) error {
	c := x.c
	x.passed++
	if x.passed%yieldEvery == 0 && c.r.yield != nil {
		c.r.yield()
	}
	x.key = append(x.key[:kv.KeyspacePrefixBytes], key...)
	if ts <= c.after || ts > c.upTo || !x.span.Contains(x.key) {
		return nil
	}
	if len(stored) == 0 {
		x.pending = append(x.pending, appendDataKey(make([]byte, 0, len(x.key)+2+versionSuffixBytes), x.key, ts))
		return nil
	}
	x.copied++
	_, err := c.keepStored(x.key, ts, stored)
	return err
}

// lookUp adds the versions of the batch to the candidates, and advances c.after past them. It sizes the
// next batch to fill the rest of the page.
func (x *listedScan) lookUp() error {
	c := x.c
	slices.SortFunc(x.pending, compareKeys)
	for i, ek := range x.pending {
		if i%yieldEvery == yieldEvery-1 && c.r.yield != nil {
			c.r.yield()
		}
		k, ts, err := splitDataKey(ek)
		switch {
		case err != nil || ts > c.upTo:
		case x.versions.SeekPrefixGE(ek) && bytes.Equal(x.versions.Key(), ek):
			_, err = c.keep(x.versions, k, ts)
		default: // garbage collection has removed the version
			err = wrapError("reading a listed version", x.versions.Error())
		}
		if err != nil {
			return err
		}
	}
	x.pending = x.pending[:0]
	x.copied = 0
	c.after = x.listed
	if c.size > max(c.kept, c.bytes) {
		c.drop()
	}
	// Assume that the next versions have the average size of those found so far.
	if c.size > 0 {
		x.batch = min(1+(c.bytes-c.size)*len(c.found)/c.size, lookupsMax)
	}
	return nil
}
