package mvcc

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// Changed is a version with its key.
type Changed struct {
	Key kv.Key
	Version
}

// ChangesAfter is what has changed in a span after one timestamp, up to another: the versions in between, tombstones included, by
// timestamp, and those of one timestamp by Version.ID. They are the oldest ones that fit into so many bytes of keys and values, and
// nothing is missing up to complete. All of one timestamp stay together, so that one at least is there, whatever its size. 0 bytes =
// kv.ScanPageBytesMax. Versions that were overwritten below the GC threshold may be missing.
//
// It goes over the span once, and passes over blocks that hold nothing in between. It holds about twice as many bytes as it returns.
func (r *Reader) ChangesAfter(s kv.Span, after, upTo kv.Timestamp, bytes int) (changes []Changed, complete kv.Timestamp, err error) {
	c := changeScan{r: r, after: after, bytes: bytes}
	return c.read(s, upTo)
}

// BoundedChangesAfter is ChangesAfter with a strict bound, which counts kv.ChangeOverheadBytes for
// each version and which only a single version may exceed. If it returns no version and complete
// is below upTo, the versions of the timestamp after complete do not fit: see ChangesAt.
func (r *Reader) BoundedChangesAfter(s kv.Span, after, upTo kv.Timestamp, bytes int) (changes []Changed, complete kv.Timestamp, err error) {
	c := changeScan{r: r, after: after, bytes: bytes, overhead: kv.ChangeOverheadBytes, strict: true}
	return c.read(s, upTo)
}

// ChangesAt returns the versions of one timestamp in a span, by key, within the bound of
// BoundedChangesAfter. resume is the first key that did not fit; nil: there is none.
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
	if err := c.find(); err != nil {
		return nil, 0, err
	}
	c.drop()
	if err := c.fetch(); err != nil {
		return nil, 0, err
	}
	c.drop() // by exact sizes now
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

// oldest looks for the oldest versions that fit into so many bytes. Versions come in the order of keys. When it holds twice as much as
// may stay, the newest ones are dropped: from then on nothing that is as new is looked at.
type changeScan struct {
	r       *Reader
	lo, hi  []byte
	after   kv.Timestamp
	upTo    kv.Timestamp // what is newer is not asked for, or was dropped
	bytes   int
	dropped bool

	overhead int    // bytes that each version counts besides its key and value
	strict   bool   // even the oldest timestamp is dropped if its versions do not fit
	piece    bool   // there is one timestamp, and the search ends at the first key that does not fit
	resume   kv.Key // that key

	found  []foundVersion
	sizes  []sizeAt // drop sorts these: versions are too large for that
	size   int      // of found
	kept   int      // of what was left when something was dropped last
	it     *pebble.Iterator
	passes kv.Timestamp // blocks pass the iterator's filter that have something up to here
	prefix []byte
	looked int
}

// found is a version that may be among the oldest.
type foundVersion struct {
	Changed
	size  int  // of key and value; of a later one it may be too low by an id
	later bool // a long value: it and the id are not read yet
}

type sizeAt struct {
	ts   kv.Timestamp
	size int
}

func (c *changeScan) find() error {
	if err := c.open(c.lo); err != nil {
		return err
	}
	defer func() { _ = c.it.Close() }() // its error is looked at below
	for c.it.Valid() && c.upTo > c.after && c.resume == nil {
		k, ts, err := splitDataKey(c.it.Key())
		if err != nil {
			return err
		}
		if c.looked++; c.looked%yieldEvery == 0 && c.r.yield != nil {
			c.r.yield()
		}
		switch {
		case ts > c.upTo:
			if err := c.older(); err != nil {
				return err
			}
		case ts <= c.after:
			c.it.NextPrefix()
		default:
			if err := c.take(k, ts); err != nil {
				return err
			}
		}
	}
	return wrapError("looking for changes", c.it.Error())
}

// open begins, or goes on, at an engine key.
func (c *changeScan) open(at []byte) error {
	it, err := c.r.clone(&pebble.IterOptions{LowerBound: c.lo, UpperBound: c.hi, PointKeyFilters: filters(versionsBetween(c.after, c.upTo))})
	if err != nil {
		return err
	}
	if c.it != nil {
		_ = c.it.Close() // it was valid
	}
	c.it, c.passes = it, c.upTo
	c.it.SeekGE(at)
	return nil
}

// older moves from a version that is too new to one of the same key that may be not, or else to the next key.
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

// take keeps the version at which the iterator stands, and moves on.
func (c *changeScan) take(k kv.Key, ts kv.Timestamp) error {
	x := foundVersion{}
	if lv := c.it.LazyValue(); lv.Len() > copyBytesMax {
		x = foundVersion{size: len(k) + lv.Len() - 1 - idBytes, later: true}
		x.Key = bytes.Clone(k)
	} else {
		b, err := c.it.ValueAndErr()
		if err != nil {
			return wrapError("reading a value", err)
		}
		v, err := splitStored(b)
		if err != nil {
			return err
		}
		x = foundVersion{Changed: Changed{Version: v}, size: len(k) + len(v.Value)}
		both := append(append(make([]byte, 0, x.size), k...), v.Value...)
		if x.Key = both[:len(k):len(k)]; !v.Tombstone {
			x.Value = both[len(k):]
		}
	}
	x.Timestamp, x.size = ts, x.size+c.overhead
	if c.piece && c.size > 0 && c.size+x.size > c.bytes {
		c.resume = x.Key
		return nil
	}
	c.found = append(c.found, x)
	if c.size += x.size; c.size > max(c.kept, c.bytes)+c.bytes {
		c.drop()
		if c.upTo > c.after && c.upTo-c.after <= (c.passes-c.after)/2 { // many blocks more may be passed over
			return c.open(appendDataKey(nil, x.Key, ts-1))
		}
	}
	c.it.Next()
	return nil
}

// drop leaves only the oldest versions that fit. Those of one timestamp stay or go together.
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
		if sum > c.bytes && (i > 0 || c.strict && next > 1) {
			c.dropped, c.upTo = true, c.sizes[i].ts-1
			c.found = slices.DeleteFunc(c.found, func(x foundVersion) bool { return x.Timestamp > c.upTo })
			break
		}
		i, c.size = next, sum
	}
	c.kept = c.size
}

// fetch reads the long values, which were left out: most of those that are found on the way do not stay.
func (c *changeScan) fetch() error {
	for i := range c.found {
		x := &c.found[i]
		if !x.later {
			continue
		}
		v, ok, err := c.r.get(x.Key, x.Timestamp)
		if err != nil {
			return err
		}
		if !ok || v.Timestamp != x.Timestamp {
			return kv.Errorf(kv.Corruption, "the version of the key %x at %d is gone while it is read: replace this replica", x.Key, x.Timestamp)
		}
		x.Version, x.size, x.later = v, len(x.Key)+len(v.Value)+c.overhead, false
	}
	return nil
}
