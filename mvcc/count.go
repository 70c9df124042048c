package mvcc

import (
	"math"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// CountAt is how many keys of a span are present as of a timestamp. It looks at each of them, but not at their values, unless
// RememberCount has said it before, of this span or of one that begins a little earlier.
func (r *Reader) CountAt(s kv.Span, ts kv.Timestamp) (int64, error) {
	if s.IsEmpty() {
		return 0, nil
	}
	if start, n, ok := r.e.versionCache.counts.nearest(s, ts, r.lastBatch); ok {
		before, all, err := r.count(kv.Span{Start: start, End: s.Start}, ts, countBeforeMax)
		if err != nil || all {
			return n - before, err
		}
	}
	n, _, err := r.count(s, ts, math.MaxInt)
	return n, err
}

// countBeforeMax is how many versions are looked at to find out how many keys less a span has than a longer one: some pages of a list.
const countBeforeMax = 10_000

// count looks at so many versions at most; false: there are more.
func (r *Reader) count(s kv.Span, ts kv.Timestamp, most int) (n int64, all bool, err error) {
	if s.IsEmpty() {
		return 0, true, nil
	}
	a := ScanArgs{Span: s, Timestamp: ts, CountOnly: true, Keys: math.MaxInt, Bytes: math.MaxInt}
	c := scan{it: r.it, a: a, left: most, yield: r.yield, yieldAt: most - yieldEvery}
	r.setBounds(spanBounds(kindData, s))
	if err := c.forward(); err != nil {
		return 0, false, err
	}
	return c.count, c.resume == nil, wrapError("counting keys", r.it.Error())
}

// RememberCount says that a span has n keys as of a timestamp, for who asks CountAt for the same later: the pages of a long listing ask
// again and again for what lies behind them. Nothing may change that any more: ts is at or below what is applied, and not below the GC
// threshold.
func (r *Reader) RememberCount(s kv.Span, ts kv.Timestamp, n int64) {
	if ts != MaxTimestamp && len(r.e.versionCache.shards) > 0 { // without any, nobody says that a replica goes
		r.e.versionCache.counts.put(s, ts, n, r.lastBatch)
	}
}

// Bounds of rememberedCounts: with the longest keys they are 4 MiB.
const countsMax = 256

// rememberedCounts has the numbers of keys of some spans, each as of a timestamp.
//
// Invariant: all of them were counted in states that show every replaced or deleted replica, as of replaced, the newest batch that did
// such a thing. Views that may be older neither add to them nor use them.
type countCache struct {
	mu       sync.Mutex
	replaced uint64
	counts   map[countedSpan]int64
	ring     []countedSpan // in the order in which they came: the oldest one goes first
	next     int
}

type countedSpan struct {
	start, end string
	ts         kv.Timestamp
}

// nearest is the count of the span with the same end that begins last, at or before s.
func (c *countCache) nearest(s kv.Span, ts kv.Timestamp, seen uint64) (start kv.Key, n int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if seen < c.replaced {
		return nil, 0, false
	}
	best := -1
	for i := range c.ring {
		x := &c.ring[i]
		if x.ts == ts && x.start <= string(s.Start) && x.end == string(s.End) && (best < 0 || x.start > c.ring[best].start) {
			best = i
		}
	}
	if best < 0 {
		return nil, 0, false
	}
	return kv.Key(c.ring[best].start), c.counts[c.ring[best]], true
}

func (c *countCache) put(s kv.Span, ts kv.Timestamp, n int64, seen uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := countedSpan{string(s.Start), string(s.End), ts}
	if _, there := c.counts[at]; there || seen < c.replaced {
		return
	}
	if c.counts == nil {
		c.counts = map[countedSpan]int64{}
	}
	if len(c.ring) < countsMax {
		c.ring = append(c.ring, at)
	} else {
		delete(c.counts, c.ring[c.next])
		c.ring[c.next] = at
		c.next = (c.next + 1) % countsMax
	}
	c.counts[at] = n
}

// forget drops all, before batch n can be seen.
func (c *countCache) forget(n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replaced, c.counts, c.ring, c.next = n, nil, nil, 0
}
