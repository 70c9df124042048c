// Package heat samples the keys of the requests that a node answers, for the console's heat map.
//
// Time is cut into intervals, at two resolutions. For each interval a Sampler counts all reads and all writes, and keeps a uniform
// sample of the keys of each (reservoir sampling). So its memory is bounded whatever the load, and the busier a node is, the smaller
// the share of requests that take a lock. It has no goroutine and no timer: an interval begins with its first request.
package heat

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The bounds of a Sampler. Together they allow for 7 MB.
const (
	Intervals   = 60  // that are kept of each resolution
	KeysMax     = 256 // in one Sample
	KeyBytesMax = 96  // longer keys are cut off
)

// Resolution is the length of intervals.
type Resolution uint8

// The resolutions.
const (
	Fine Resolution = iota
	Coarse
	Resolutions // how many there are
)

// Interval is how long one interval lasts.
func (r Resolution) Interval() time.Duration {
	if r == Fine {
		return 5 * time.Second
	}
	return time.Minute
}

// Number is that of the interval with a time, counted from the Unix epoch.
func (r Resolution) Number(unixNanos int64) int64 { return unixNanos / int64(r.Interval()) }

// Sample is the reads, or the writes, of one interval.
type Sample struct {
	Number    int64 // of the interval
	Write     bool
	PerSecond float64  // requests: all are counted
	Keys      []string // full keys in random order, so the first few are a uniform sample too
}

// Sampler keeps the samples of one node. Its zero value is ready, and any goroutine may use it.
type Sampler struct {
	reads, writes [Resolutions][Intervals]reservoir // rings, by the number of the interval
}

// Add counts a request, unless it has nothing to do with keys.
func (s *Sampler) Add(unixNanos int64, q *kv.Request) {
	rings := &s.reads
	if writesKeys(q) {
		rings = &s.writes
	} else if !reads(q) {
		return
	}
	for r := range Resolutions {
		number := r.Number(unixNanos)
		rings[r][number%Intervals].add(number, q)
	}
}

// Samples are those of the newest intervals that had requests, with at most so many keys each.
func (s *Sampler) Samples(unixNanos int64, r Resolution, keysMax int) []Sample {
	var all []Sample
	newest := r.Number(unixNanos)
	for number := max(newest-Intervals+1, 0); number <= newest; number++ {
		// The newest interval is not over. A few requests in its first moment are no high rate.
		elapsed := min(max(time.Duration(unixNanos)-time.Duration(number)*r.Interval(), time.Second), r.Interval())
		for _, rings := range [...]*[Resolutions][Intervals]reservoir{&s.reads, &s.writes} {
			if count, keys := rings[r][number%Intervals].read(number, keysMax); count > 0 {
				all = append(all, Sample{Number: number, Write: rings == &s.writes, PerSecond: float64(count) / elapsed.Seconds(), Keys: keys})
			}
		}
	}
	return all
}

// reservoir is a Sample in the making.
type reservoir struct {
	number atomic.Int64 // of the interval; it changes under mu
	count  atomic.Int64

	mu   sync.Mutex
	keys []string
}

func (r *reservoir) add(number int64, q *kv.Request) {
	if r.number.Load() != number {
		r.begin(number)
	}
	if rand.Int64N(r.count.Add(1)) < KeysMax {
		key := anyKey(q)
		r.keep(string(key[:min(len(key), KeyBytesMax)]))
	}
}

func (r *reservoir) begin(number int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.number.Load() < number {
		r.keys = nil
		r.count.Store(0)
		r.number.Store(number)
	}
}

// keep puts a key in a random place. The one that was there moves to the end while there is room.
func (r *reservoir) keep(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.keys) == KeysMax {
		r.keys[rand.IntN(KeysMax)] = key
		return
	}
	r.keys = append(r.keys, key)
	i, last := rand.IntN(len(r.keys)), len(r.keys)-1
	r.keys[i], r.keys[last] = key, r.keys[i]
}

func (r *reservoir) read(number int64, keysMax int) (count int64, keys []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.number.Load() != number {
		return 0, nil
	}
	return r.count.Load(), slices.Clone(r.keys[:min(len(r.keys), keysMax)])
}
