package mvcc

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// Changed is a version together with its key.
type Changed struct {
	Key kv.Key
	Version
}

// ChangesAfter returns the versions in s with timestamps in (after, upTo], including tombstones,
// sorted by timestamp and then by Version.ID.
//
// It returns the oldest versions whose keys and values fit in bytes; 0 means kv.ScanPageBytesMax.
// The result contains every version up to the timestamp complete, except that versions overwritten
// below the GC threshold may be missing. Versions with the same timestamp are never separated, and
// those of the first timestamp are returned even if they exceed the limit.
//
// ChangesAfter reads the change lists or a cached backlog where there are any. Otherwise it makes one
// pass over the span and skips blocks without versions in the interval. It uses about twice as much
// memory as it returns.
func (r *Reader) ChangesAfter(
	s kv.Span, after, upTo kv.Timestamp, bytes int,
) (changes []Changed, complete kv.Timestamp, err error) {
	c := changeScan{r: r, after: after, bytes: bytes}
	return c.read(s, upTo)
}

// BoundedChangesAfter is like ChangesAfter, but with a strict limit that only a single version may
// exceed. Each version counts an additional kv.ChangeOverheadBytes. If the result is empty and
// complete is below upTo, the versions of the next timestamp do not fit; read them with ChangesAt.
func (r *Reader) BoundedChangesAfter(
	s kv.Span, after, upTo kv.Timestamp, bytes int,
) (changes []Changed, complete kv.Timestamp, err error) {
	c := changeScan{r: r, after: after, bytes: bytes, overhead: kv.ChangeOverheadBytes, strict: true}
	return c.read(s, upTo)
}

// ChangesAt returns the versions in s with timestamp at, in key order. bytes is a strict limit as
// in BoundedChangesAfter. resume is the first key that did not fit, or nil if all versions were
// returned.
func (r *Reader) ChangesAt(s kv.Span, at kv.Timestamp, bytes int) (changes []Changed, resume kv.Key, err error) {
	c := changeScan{r: r, after: at - 1, bytes: bytes, overhead: kv.ChangeOverheadBytes, piece: true}
	changes, _, err = c.read(s, at)
	return changes, c.resume, err
}

func (c *changeScan) read(s kv.Span, upTo kv.Timestamp) (changes []Changed, complete kv.Timestamp, err error) {
	if s.IsEmpty() || c.after >= upTo {
		return nil, upTo, nil
	}
	if c.bytes <= 0 {
		c.bytes = kv.ScanPageBytesMax
	}
	c.upTo = min(upTo, MaxTimestamp-1)
	c.lo, c.hi = spanBounds(kindData, s)
	switch k := s.Start.Keyspace(); {
	case c.piece:
		err = c.find()
	case k.Revisioned() && (kv.Keyspace{ID: k}).Span().ContainsSpan(s):
		err = c.findListed(s)
	default:
		err = c.findBehind(s)
	}
	if err != nil {
		return nil, 0, err
	}
	c.drop()
	if err := c.fetch(); err != nil {
		return nil, 0, err
	}
	c.drop() // apply the byte limit again, now that fetch has made the sizes exact
	if c.dropped {
		upTo = c.upTo
	}
	changes = make([]Changed, len(c.found))
	for i := range c.found {
		changes[i] = c.found[i].Changed
	}
	if !c.piece {
		slices.SortFunc(changes, compareChanges)
	}
	return changes, upTo, nil
}

func compareChanges(a, b Changed) int {
	if a.Timestamp != b.Timestamp {
		return cmp.Compare(a.Timestamp, b.Timestamp)
	}
	return cmp.Or(bytes.Compare(a.ID[:], b.ID[:]), bytes.Compare(a.Key, b.Key))
}

// changeScan finds the oldest versions that fit in a byte limit. The iterator yields versions in
// key order, so changeScan accumulates up to twice the limit, then drops the newest versions and
// lowers upTo to ignore their timestamps from then on.
type changeScan struct {
	r       *Reader
	lo, hi  []byte
	after   kv.Timestamp
	upTo    kv.Timestamp // newest timestamp to return; drop lowers it
	bytes   int
	dropped bool

	overhead int    // bytes charged per version in addition to its key and value
	strict   bool   // drop even the oldest timestamp if its versions exceed the byte limit
	piece    bool   // read a single timestamp, stopping at the first key beyond the byte limit
	resume   kv.Key // first key beyond the byte limit, if piece is set

	found  []foundVersion
	sizes  []sizeAt // timestamps and sizes of found; drop sorts these, which is cheaper
	size   int      // total size of found
	kept   int      // total size of found after the last call of drop
	it     *pebble.Iterator
	passes kv.Timestamp // upper timestamp bound of the iterator's block filter
	prefix []byte
	looked int // versions examined so far
	// lookedMax, if not zero, makes find stop once looked has exceeded it.
	lookedMax int
}

// foundVersion is a candidate for the result of a changeScan.
type foundVersion struct {
	Changed
	size  int  // key and value bytes; may be low by idBytes if later is set
	later bool // the value is large, so it and the ID have not been read yet
}

type sizeAt struct {
	ts   kv.Timestamp
	size int
}

func (c *changeScan) find() error {
	if err := c.open(c.lo); err != nil {
		return err
	}
	defer func() {
		c.r.closeIterator(c.it)
		c.it = nil
	}()
	for c.it.Valid() && c.upTo > c.after && c.resume == nil && (c.lookedMax == 0 || c.looked <= c.lookedMax) {
		k, ts, err := splitDataKey(c.it.Key())
		if err != nil {
			return err
		}
		c.looked++
		if c.looked%yieldEvery == 0 && c.r.yield != nil {
			c.r.yield()
		}
		switch {
		case ts > c.upTo:
			if err := c.older(); err != nil {
				return err
			}
		case ts <= c.after:
			c.r.nextPrefix(c.it)
		default:
			if err := c.take(k, ts); err != nil {
				return err
			}
		}
	}
	return wrapError("scanning for changes", c.it.Error())
}

// open creates an iterator whose block filter uses the current upTo, and seeks to the engine key
// at.
func (c *changeScan) open(at []byte) error {
	it, err := c.r.clone(&pebble.IterOptions{
		LowerBound:      c.lo,
		UpperBound:      c.hi,
		PointKeyFilters: filters(versionsBetween(c.after, c.upTo)),
	})
	if err != nil {
		return err
	}
	if c.it != nil {
		c.r.closeIterator(c.it)
	}
	c.it = it
	c.passes = c.upTo
	c.it.SeekGE(at)
	return nil
}

// older advances from a version above upTo to the newest version of the same key at or below upTo,
// or to the next key if there is none.
func (c *changeScan) older() error {
	ek := c.it.Key()
	c.prefix = append(c.prefix[:0], ek[:splitKey(ek)]...)
	for range versionStepsMax {
		if !c.it.Next() || !samePrefix(c.it.Key(), c.prefix) {
			return nil
		}
		if _, ts, err := splitDataKey(c.it.Key()); err != nil || ts <= c.upTo {
			return err
		}
	}
	c.prefix = appendVersion(c.prefix, c.upTo)
	c.it.SeekGE(c.prefix)
	return nil
}

// take keeps the version at the iterator's position and advances the iterator.
func (c *changeScan) take(k kv.Key, ts kv.Timestamp) error {
	dropped, err := c.keep(c.it, k, ts)
	if err != nil {
		return err
	}
	if dropped && c.upTo > c.after && c.upTo-c.after <= (c.passes-c.after)/2 {
		// upTo has halved the interval, so reopen with a filter that skips more blocks.
		return c.open(appendDataKey(nil, k, ts-1))
	}
	c.it.Next()
	return nil
}

// keep adds the version at the position of it to the candidates in c.found. It reports whether it
// has called drop.
func (c *changeScan) keep(it *pebble.Iterator, k kv.Key, ts kv.Timestamp) (bool, error) {
	if lv := it.LazyValue(); lv.Len() > copyBytesMax {
		x := foundVersion{Changed: Changed{Key: bytes.Clone(k)}, size: len(k) + lv.Len() - 1 - idBytes, later: true}
		return c.add(x, ts), nil
	}
	stored, err := it.ValueAndErr()
	if err != nil {
		return false, wrapError("reading a value", err)
	}
	return c.keepStored(k, ts, stored)
}

// keepStored is like keep for a version whose stored value has been read.
func (c *changeScan) keepStored(k kv.Key, ts kv.Timestamp, stored []byte) (bool, error) {
	v, err := splitStored(stored)
	if err != nil {
		return false, err
	}
	x := foundVersion{Changed: Changed{Version: v}, size: len(k) + len(v.Value)}
	both := append(append(make([]byte, 0, x.size), k...), v.Value...)
	x.Key = both[:len(k):len(k)]
	if !v.Tombstone {
		x.Value = both[len(k):]
	}
	return c.add(x, ts), nil
}

func (c *changeScan) add(x foundVersion, ts kv.Timestamp) (dropped bool) {
	x.Timestamp = ts
	x.size += c.overhead
	if c.piece && c.size > 0 && c.size+x.size > c.bytes {
		c.resume = x.Key
		return false
	}
	c.found = append(c.found, x)
	c.size += x.size
	// drop sorts all candidates, so it waits for another page of them. The baseline is kept if that
	// is larger, because the oldest timestamp alone may exceed the limit, and drop would otherwise
	// run for each of its versions.
	if c.size <= max(c.kept, c.bytes)+c.bytes {
		return false
	}
	c.drop()
	return true
}

// drop discards all but the oldest versions that fit in the limit. Versions with the same timestamp
// are kept or discarded together.
func (c *changeScan) drop() {
	c.sizes = c.sizes[:0]
	for i := range c.found {
		c.sizes = append(c.sizes, sizeAt{c.found[i].Timestamp, c.found[i].size})
	}
	slices.SortFunc(c.sizes, func(a, b sizeAt) int { return cmp.Compare(a.ts, b.ts) })
	c.size = 0
	for i := 0; i < len(c.sizes); {
		next, sum := i, c.size
		for ; next < len(c.sizes) && c.sizes[next].ts == c.sizes[i].ts; next++ {
			sum += c.sizes[next].size
		}
		// The oldest timestamp (i == 0) is kept even if it is too large, so that the reader
		// advances. A strict scan makes that exception only for a single version, which cannot be
		// divided.
		if sum > c.bytes && (i > 0 || c.strict && next > 1) {
			c.dropped = true
			c.upTo = c.sizes[i].ts - 1
			c.found = slices.DeleteFunc(c.found, func(x foundVersion) bool { return x.Timestamp > c.upTo })
			break
		}
		i = next
		c.size = sum
	}
	c.kept = c.size
}

// fetch reads the large values. keep defers reading them because most candidates are dropped again.
func (c *changeScan) fetch() error {
	for i := range c.found {
		x := &c.found[i]
		if !x.later {
			continue
		}
		v, ok, err := c.r.get(x.Key, x.Timestamp, false)
		if err != nil {
			return err
		}
		if !ok || v.Timestamp != x.Timestamp {
			return kv.Errorf(kv.Corruption,
				"the version of key %x at %d disappeared during a read; replace this replica", x.Key, x.Timestamp)
		}
		x.Version = v
		x.size = len(x.Key) + len(v.Value) + c.overhead
		x.later = false
	}
	return nil
}
