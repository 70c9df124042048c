package mvcc

import (
	"math"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// CountAt returns the number of live keys in s as of ts. It visits every key but does not read
// values. If RememberCount has cached the count of s, or of a span with the same end and a slightly
// earlier start, CountAt derives the result from that count.
func (r *Reader) CountAt(s kv.Span, ts kv.Timestamp) (int64, error) {
	if s.IsEmpty() {
		return 0, nil
	}
	r.e.opts.Interleave.At(interleave.Reading)
	c := &r.e.versionCache.counts
	if start, n, ok := c.nearest(s, ts, r.lastBatch); ok {
		before, all, err := r.count(kv.Span{Start: start, End: s.Start}, ts, countBeforeMax)
		if err != nil || all {
			c.lookups.hits.Add(1)
			return n - before, err
		}
	}
	c.lookups.misses.Add(1)
	n, _, err := r.count(s, ts, math.MaxInt)
	return n, err
}

// countBeforeMax limits the versions that CountAt examines between the start of a cached span and
// the start of the requested span. It corresponds to a few pages of a listing.
const countBeforeMax = 10_000

// count counts the live keys in s, examining at most the given number of versions. all is false if
// it reached that limit.
func (r *Reader) count(s kv.Span, ts kv.Timestamp, most int) (n int64, all bool, err error) {
	if s.IsEmpty() {
		return 0, true, nil
	}
	a := ScanArgs{Span: s, Timestamp: ts, CountOnly: true, Keys: math.MaxInt, Bytes: math.MaxInt}
	c := scan{it: r.it, a: a, left: most, yield: r.yield, yieldAt: most - yieldEvery}
	r.setBounds(spanBounds(kindData, s))
	if err := c.forward(r); err != nil {
		return 0, false, err
	}
	return c.count, c.resume == nil, wrapError("counting keys", r.it.Error())
}

// RememberCount caches that s has n keys as of ts, for later calls of CountAt. This speeds up
// paginated listings, in which every page reports the number of remaining keys. The count must be
// final: the view must have all versions of s up to ts, unaffected by garbage collection.
func (r *Reader) RememberCount(s kv.Span, ts kv.Timestamp, n int64) {
	r.e.opts.Interleave.At(interleave.Reading)
	if ts != MaxTimestamp && len(r.e.versionCache.shards) > 0 {
		// The view may include batches after lastBatch, but none that has not begun.
		r.e.versionCache.counts.put(s, ts, cachedCount{n, r.e.versionCache.begun.Load()}, r.lastBatch)
	}
}

// RememberedCount returns the count that RememberCount has cached for exactly this span and
// timestamp. A count that is in use is evicted last.
func (r *Reader) RememberedCount(s kv.Span, ts kv.Timestamp) (int64, bool) {
	c := &r.e.versionCache.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.order, countedSpan{string(s.Start), string(s.End), ts})
	if i < 0 || c.counts[c.order[i]].batch > r.lastBatch {
		return 0, false // the caller falls back on CountAt, which records the hit or miss
	}
	c.lookups.hits.Add(1)
	used := c.order[i]
	c.order = append(slices.Delete(c.order, i, i+1), used)
	return c.counts[used].keys, true
}

// countsMax is the capacity of countCache. With keys of maximum length, the cache takes 4 MiB.
const countsMax = 256

// countCache caches the number of keys in a span as of a timestamp.
//
// Invariant: the field replaced is the number of the last batch that replaced or deleted a replica,
// and every count comes from a view that includes that batch. A view uses a count only if it is
// at least as new as the view that counted (rule S17). An older view may be complete for the keys
// that it reads, and still lack versions in the rest of the counted span.
type countCache struct {
	mu       sync.Mutex
	replaced uint64
	counts   map[countedSpan]cachedCount
	order    []countedSpan // in eviction order
	lookups  lookupCounter
}

type cachedCount struct {
	keys  int64
	batch uint64 // views that include the batch with this number may use the count
}

type countedSpan struct {
	start, end string
	ts         kv.Timestamp
}

// nearest returns the start and count of the cached span that has the same end as s and the
// greatest start at or before s.Start.
func (c *countCache) nearest(s kv.Span, ts kv.Timestamp, seen uint64) (start kv.Key, n int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	best := -1
	for i := range c.order {
		x := &c.order[i]
		if x.ts == ts && x.start <= string(s.Start) && x.end == string(s.End) &&
			(best < 0 || x.start > c.order[best].start) &&
			c.counts[*x].batch <= seen {
			best = i
		}
	}
	if best < 0 {
		return nil, 0, false
	}
	return kv.Key(c.order[best].start), c.counts[c.order[best]].keys, true
}

func (c *countCache) put(s kv.Span, ts kv.Timestamp, n cachedCount, seen uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := countedSpan{string(s.Start), string(s.End), ts}
	if _, there := c.counts[at]; there || seen < c.replaced {
		return
	}
	if c.counts == nil {
		c.counts = map[countedSpan]cachedCount{}
	}
	if len(c.order) == countsMax {
		delete(c.counts, c.order[0])
		c.order = slices.Delete(c.order, 0, 1)
	}
	c.order = append(c.order, at)
	c.counts[at] = n
}

// forget empties the cache. It must be called before batch n becomes visible.
func (c *countCache) forget(n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replaced = n
	c.counts = nil
	c.order = nil
}
