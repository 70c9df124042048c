package mvcc

import (
	"cmp"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/interleave"
	"github.com/kvd-db/kvd/kv"
)

// This file reads changes with the help of the backlog cache.

// backlogVersion names a version in a backlog.
type backlogVersion struct {
	ts   kv.Timestamp
	key  string
	size int // of the key and the stored value
}

// memory includes the spare capacity of the slice, and the rounding of the key's allocation.
func (v *backlogVersion) memory() int { return 48 + len(v.key) }

// scannedPerLookup is about how many versions a scan passes in the time of one lookup.
const scannedPerLookup = 16

// findBehind is like find, but takes the oldest versions from a backlog if there is one.
func (c *changeScan) findBehind(s kv.Span) error {
	cache, asked := &c.r.e.versionCache.backlogs, c.upTo
	c.r.e.opts.Interleave.At(interleave.Reading)
	if b, state := cache.use(s, c.after, c.r.lastBatch); b != nil {
		if !state.listed {
			if err := c.list(&state); err != nil {
				cache.drop(b)
				return err
			}
			c.r.e.opts.Interleave.At(interleave.Reading)
			cache.publish(b, &state)
		}
		if err := c.takeBacklog(&state); err != nil || c.upTo <= state.upTo {
			return err
		}
		cache.drop(b)
		c.after = state.upTo
	}
	if err := c.find(); err != nil {
		return err
	}
	// The backlog includes this page, which the client asks for again if the scan has taken too long.
	if c.drop(); c.looked > scannedPerLookup*(len(c.found)+1) {
		cache.announce(s, c.after, asked)
	}
	return nil
}

// list fills in the oldest versions of a backlog, and lowers its upTo so that they fit in its bytes.
func (c *changeScan) list(b *backlog) error {
	it, err := c.r.clone(&pebble.IterOptions{LowerBound: c.lo, UpperBound: c.hi, PointKeyFilters: filters(versionsBetween(b.after, b.upTo))})
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }() // the iterator's error is checked below
	byTime := func(x, y backlogVersion) int { return cmp.Compare(x.ts, y.ts) }
	bytesMax := b.bytes
	b.bytes = 0
	for ok, looked := it.First(), 1; ok; ok, looked = it.Next(), looked+1 {
		if looked%yieldEvery == 0 && c.r.yield != nil {
			c.r.yield()
		}
		k, ts, err := splitDataKey(it.Key())
		if err != nil {
			return err
		}
		if ts <= b.after || ts > b.upTo {
			continue
		}
		value := it.LazyValue()
		v := backlogVersion{ts, string(k), len(k) + value.Len()}
		b.versions, b.bytes = append(b.versions, v), b.bytes+v.memory()
		for b.bytes > bytesMax { // give up the newest third
			slices.SortFunc(b.versions, byTime)
			b.upTo = b.versions[len(b.versions)*2/3].ts - 1
			n := b.countUpTo(b.upTo)
			for _, v := range b.versions[n:] {
				b.bytes -= v.memory()
			}
			b.versions = slices.Delete(b.versions, n, len(b.versions))
		}
	}
	slices.SortFunc(b.versions, byTime)
	return wrapError("listing changes", it.Error())
}

func (b *backlog) countUpTo(ts kv.Timestamp) int {
	return sort.Search(len(b.versions), func(i int) bool { return b.versions[i].ts > ts })
}

// takeBacklog keeps the versions that a backlog names, until the page is full.
func (c *changeScan) takeBacklog(b *backlog) error {
	for next := b.countUpTo(c.after); ; c.drop() {
		first, end := next, b.countUpTo(min(c.upTo, b.upTo))
		for size := 0; next < end && size <= max(c.bytes-c.size, c.size-c.bytes); next++ {
			size += b.versions[next].size + c.overhead
		}
		if next == first {
			return nil
		}
		if err := c.takeVersions(slices.Clone(b.versions[first:next])); err != nil {
			return err
		}
	}
}

// takeVersions looks up versions, which are sorted by timestamp. It does so in key order, so that it
// reads no block twice.
func (c *changeScan) takeVersions(all []backlogVersion) error {
	it, err := c.r.clone(&pebble.IterOptions{LowerBound: c.lo, UpperBound: c.hi, PointKeyFilters: filters(versionsBetween(all[0].ts-1, all[len(all)-1].ts))})
	if err != nil {
		return err
	}
	defer func() { _ = it.Close() }() // the iterator's error is checked below
	slices.SortFunc(all, func(x, y backlogVersion) int { return cmp.Or(cmp.Compare(x.key, y.key), cmp.Compare(y.ts, x.ts)) })
	var ek []byte
	for _, v := range all {
		if c.r.yield != nil {
			c.r.yield()
		}
		ek = appendDataKey(ek[:0], kv.Key(v.key), v.ts)
		if v.ts <= c.upTo && it.SeekGE(ek) && compareKeys(it.Key(), ek) == 0 {
			_, err = c.keep(it, kv.Key(v.key), v.ts)
		}
		if err = cmp.Or(err, wrapError("reading changes", it.Error())); err != nil {
			return err
		}
	}
	return nil
}
