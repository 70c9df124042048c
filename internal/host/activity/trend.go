// Package activity records what a node has been doing, for the console: its requests and disk use
// over the last hour (Trend), and the ranges that clients watch (Watches). Both are kept in memory,
// and their size does not depend on the load.
package activity

import (
	"context"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A Trend keeps one Point per Interval, for an hour.
const (
	Interval  = 10 * time.Second
	Intervals = 360
)

// Class is the kind of a request or, if it failed, the kind of its error. The numbers are sent over
// the network and must not change.
type Class uint8

// The classes.
const (
	Read Class = iota // includes lease renewals, and writes whose condition did not hold
	Write
	Conflicted // lost to a concurrent transaction
	Leaderless // its partition had no known leader
	Failed
	Classes // number of classes
)

// classOf returns the class of a request that ended with err. An error that only reports the state
// of the data, such as a failed expectation, counts as a read. ok is false for a redirection to
// another node, where the request is counted instead.
func classOf(write bool, err *kv.Error) (_ Class, ok bool) {
	switch {
	case err == nil && write:
		return Write, true
	case err == nil, err.Kind == kv.NotFound, err.Kind == kv.Exists, err.Kind == kv.Expectation, err.Kind == kv.NoLease:
		return Read, true
	case err.Kind == kv.Conflict, err.Kind == kv.Aborted:
		return Conflicted, true
	case err.Kind == kv.NotLeader:
		return Leaderless, err.Leader == 0
	}
	return Failed, err.Kind != kv.WrongPartition && err.Kind != kv.StaleTerm
}

// Latencies are counted in buckets, four for each doubling from 8 µs to 137 s. A percentile is
// therefore off by less than a quarter. The bounds are shared between nodes and must not change.
const (
	Buckets     = 4 * 24
	firstOctave = 13 // log2 of the first bound in nanoseconds
)

// bucketOf returns the bucket of a latency. The highest bit of d selects the doubling, and the two
// bits below it select the quarter.
func bucketOf(d time.Duration) int {
	d = max(d, 1<<firstOctave)
	octave := bits.Len64(uint64(d)) - 1
	return min(4*(octave-firstOctave)+int(d>>(octave-2)&3), Buckets-1)
}

func bucketStart(i int) float64 { return math.Ldexp(float64(4+i%4), firstOctave-2+i/4) }

// Histogram counts requests by latency.
type Histogram [Buckets]int64

// Percentile returns the latency that the given share of the requests did not exceed, or 0 if there
// are none.
func (h *Histogram) Percentile(share float64) time.Duration {
	var total int64
	for _, n := range h {
		total += n
	}
	rank := share * float64(total)
	for i, n := range h {
		if n > 0 && rank <= float64(n) {
			return time.Duration(bucketStart(i) + (bucketStart(i+1)-bucketStart(i))*rank/float64(n))
		}
		rank -= float64(n)
	}
	return 0
}

// Point describes one interval.
type Point struct {
	Start     int64         // in Unix nanoseconds
	Elapsed   time.Duration // longer than Interval if the process was stalled
	Requests  [Classes]int64
	Latencies Histogram // of the requests that a leader has admitted
	DiskBytes int64     // size of the node's log and storage engine
}

// Trend records the requests of a node. The zero value is ready to use, and it is safe for
// concurrent use.
type Trend struct {
	requests  [Classes]atomic.Int64 // in the open interval
	latencies [Buckets]atomic.Int64

	mu        sync.Mutex
	start     time.Time // of the open interval; zero before Run
	diskBytes int64
	points    []Point        // oldest first
	ended     [Classes]int64 // the requests of all intervals that have ended
	marks     []mark         // one for each of the last seconds, oldest first
}

// Refused records a request that was not admitted.
func (t *Trend) Refused() { t.requests[Failed].Add(1) }

// Answered records the response to a request. err is nil for success.
func (t *Trend) Answered(write bool, err *kv.Error, elapsed time.Duration) {
	class, ok := classOf(write, err)
	if !ok {
		return
	}
	t.requests[class].Add(1)
	if class != Leaderless {
		t.latencies[bucketOf(elapsed)].Add(1)
	}
}

// Run ends an interval at each multiple of Interval, until ctx is done. Nodes whose clocks agree
// thus share their intervals.
func (t *Trend) Run(ctx context.Context, diskBytes func() int64) {
	seconds := time.NewTicker(time.Second)
	defer seconds.Stop()
	t.addMark()
	for end := time.After(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-seconds.C:
			t.addMark()
		case <-end:
			t.turn(diskBytes())
			end = time.After(Interval - time.Duration(time.Now().UnixNano())%Interval)
		}
	}
}

func (t *Trend) turn(diskBytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.diskBytes = diskBytes
	if !t.start.IsZero() {
		t.points = append(t.points, t.open(func(n *atomic.Int64) int64 { return n.Swap(0) }))
		for class, n := range t.points[len(t.points)-1].Requests {
			t.ended[class] += n
		}
		t.points = slices.Delete(t.points, 0, max(len(t.points)-Intervals, 0))
	}
	t.start = time.Now()
}

// open returns the interval that has not ended yet. t.mu must be held.
func (t *Trend) open(read func(*atomic.Int64) int64) Point {
	p := Point{Start: t.start.UnixNano(), Elapsed: time.Since(t.start), DiskBytes: t.diskBytes}
	for i := range p.Requests {
		p.Requests[i] = read(&t.requests[i])
	}
	for i := range p.Latencies {
		p.Latencies[i] = read(&t.latencies[i])
	}
	return p
}

// Points returns the recent intervals, oldest first. The last one has not ended yet.
func (t *Trend) Points() []Point {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.start.IsZero() {
		return nil
	}
	return append(slices.Clone(t.points), t.open((*atomic.Int64).Load))
}
