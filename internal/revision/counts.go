package revision

import (
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// counts tracks how many keys each recently counted range has gained since it was first counted
// (R6a). The engine caches that first count, so a repeated count need not visit the keys.
//
// The bounds of all tracked ranges divide the keyspace into intervals, so the cost of a change does
// not depend on how many ranges contain its key.
type counts struct {
	ranges    map[trackedRange]growth // each growth holds the sum of its intervals at that revision
	intervals []interval              // sorted by start
}

type trackedRange struct{ start, end string }

// interval covers the keys from start to the start of the next interval.
type interval struct {
	start string
	net   int64 // creations minus deletions
}

// growth is the net number of keys that a range has gained after a revision.
type growth struct {
	since kv.Revision // 0 if the growth is unknown
	keys  int64
}

// These limits bound the tracked ranges to about 1 MiB. Kubernetes counts one range per resource.
const (
	trackedRangesMax = 1024
	trackedBytesMax  = 512 // length of both bounds of one range
)

// growthOf returns the growth of a range up to the newest committed revision. It starts to track
// the range if necessary.
func (c *counts) growthOf(s kv.Span, committed kv.Revision) growth {
	if len(s.Start)+len(s.End) > trackedBytesMax || s.IsEmpty() {
		return growth{}
	}
	r := trackedRange{string(s.Start), string(s.End)}
	first, tracked := c.ranges[r]
	if !tracked && (c.ranges == nil || len(c.ranges) == trackedRangesMax) {
		*c = counts{ranges: map[trackedRange]growth{}}
	}
	var sum int64
	from, to := c.split(r.start), c.split(r.end)
	for _, x := range c.intervals[from:to] {
		sum += x.net
	}
	if !tracked {
		first = growth{since: committed, keys: sum}
		c.ranges[r] = first
	}
	return growth{since: first.since, keys: sum - first.keys}
}

// split returns the index of the interval that starts at a key, which it inserts if necessary.
//
// The lower part keeps the whole net count of a divided interval. Every tracked range contains both
// parts or neither, so its sum is unchanged, and a new range uses only later differences.
func (c *counts) split(at string) int {
	i := sort.Search(len(c.intervals), func(i int) bool { return c.intervals[i].start >= at })
	if i == len(c.intervals) || c.intervals[i].start != at {
		c.intervals = slices.Insert(c.intervals, i, interval{start: at})
	}
	return i
}

// add records the changes of a committed entry.
//
// An entry that does not list its changes could have changed any range by any amount, so all tracking
// starts again.
func (c *counts) add(e *entry) {
	if e.unlisted != nil {
		*c = counts{}
	}
	for i := range e.changes {
		x := &e.changes[i]
		by := x.growth()
		if by == 0 {
			continue
		}
		after := sort.Search(len(c.intervals), func(i int) bool { return c.intervals[i].start > string(x.Key) })
		if after > 0 {
			c.intervals[after-1].net += by
		}
	}
}

// count returns the number of keys in a span at revision at, up to which the span has grown by g.
//
// The cache always holds the count as of g.since, so one entry serves all later revisions. On a
// miss, that count is derived from the current one, since g.since may be compacted by now.
func (g growth) count(r *mvcc.Reader, s kv.Span, at kv.Revision) (int64, error) {
	if g.since == 0 {
		return r.CountAt(s, kv.Timestamp(at))
	}
	if n, ok := r.RememberedCount(s, kv.Timestamp(g.since)); ok {
		return n + g.keys, nil
	}
	n, err := r.CountAt(s, kv.Timestamp(at))
	if err == nil {
		r.RememberCount(s, kv.Timestamp(g.since), n-g.keys)
	}
	return n, err
}
