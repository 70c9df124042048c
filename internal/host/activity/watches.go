package activity

import (
	"maps"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// WatchedMax is the number of ranges that a node tracks. Further ranges are only counted.
	WatchedMax = 1024
	// watchedKeyBytesMax truncates the bounds of a range. It exceeds what the console shows.
	watchedKeyBytesMax = 160
	// watchGapMax is how long a watcher still counts after its last request.
	watchGapMax = 3 * time.Second
)

// Watches estimates the number of watchers of each range. A node keeps no state for a watch: a
// watcher has one request waiting at each of its partitions, except while it handles changes. The
// estimate is therefore the recent peak of the waiting requests. The zero value is ready to use, and
// it is safe for concurrent use.
type Watches struct {
	mu      sync.Mutex
	ranges  map[watchedRange]*waiters
	waiting int // requests, including those for untracked ranges
	swept   time.Time
}

type watchedRange struct{ start, end string }

type waiters struct {
	now, peak int
	peaked    time.Time // when now last equaled peak
}

// settle forgets a peak that is no longer recent.
func (w *waiters) settle() {
	if now := time.Now(); w.now >= w.peak || now.Sub(w.peaked) > watchGapMax {
		w.peak = w.now
		w.peaked = now
	}
}

// Begin records that a request was admitted. It ignores requests that do not wait for changes.
func (w *Watches) Begin(q *kv.Request) { w.add(q, 1) }

// End records the response to a request that was passed to Begin.
func (w *Watches) End(q *kv.Request) { w.add(q, -1) }

func (w *Watches) add(q *kv.Request, delta int) {
	if !q.IsLongPoll() {
		return
	}
	var span kv.Span
	if q.Scan != nil {
		span = q.Scan.Span
	} else {
		span = q.Revisioned.Changes.Span()
	}
	r := watchedRange{
		string(span.Start[:min(len(span.Start), watchedKeyBytesMax)]),
		string(span.End[:min(len(span.End), watchedKeyBytesMax)]),
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting += delta
	x := w.ranges[r]
	if x == nil {
		w.sweep()
		if delta < 0 || len(w.ranges) == WatchedMax {
			return
		}
		if w.ranges == nil {
			w.ranges = map[watchedRange]*waiters{}
		}
		x = &waiters{}
		w.ranges[r] = x
	}
	x.settle()
	x.now = max(x.now+delta, 0) // the range may have been untracked when the request began
	x.settle()
}

// sweep removes the ranges without watchers, at most once per watchGapMax.
func (w *Watches) sweep() {
	if time.Since(w.swept) > watchGapMax {
		w.swept = time.Now()
		maps.DeleteFunc(w.ranges, func(_ watchedRange, x *waiters) bool { x.settle(); return x.peak == 0 })
	}
}

// Watched is a range within one partition, and the number of its watchers.
type Watched struct {
	Span     kv.Span
	Watchers int
}

// Ranges returns the watched ranges in any order, and the number of requests for other ranges.
func (w *Watches) Ranges() (all []Watched, untracked int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	untracked = w.waiting
	for r, x := range w.ranges {
		x.settle()
		if x.peak > 0 {
			all = append(all, Watched{kv.Span{Start: kv.Key(r.start), End: kv.Key(r.end)}, x.peak})
		}
		untracked -= x.now
	}
	return all, max(untracked, 0)
}
