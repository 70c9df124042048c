// Package heat samples the keys of the requests that a node serves, for the console's heat map.
//
// Time is divided into intervals, at two resolutions. For each interval, a Sampler counts all reads
// and writes and keeps a uniform sample of the keys of each (reservoir sampling). Its memory is
// therefore bounded at any load, and the busier the node, the smaller the fraction of requests that
// take a lock. It uses no goroutine or timer: the first request of an interval resets that
// interval's sample.
package heat

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The limits of a Sampler. Together they bound its memory to about 7 MB.
const (
	Intervals   = 60  // intervals kept per resolution
	KeysMax     = 256 // keys per Sample
	KeyBytesMax = 96  // longer keys are truncated
)

// Resolution selects the length of the sampling intervals.
type Resolution uint8

// The resolutions.
const (
	Fine Resolution = iota
	Coarse
	Resolutions // number of resolutions
)

// Interval returns the length of one interval.
func (r Resolution) Interval() time.Duration {
	if r == Fine {
		return 5 * time.Second
	}
	return time.Minute
}

// Number returns the number of the interval that contains a time, counted from the Unix epoch.
func (r Resolution) Number(unixNanos int64) int64 { return unixNanos / int64(r.Interval()) }

// Sample describes either the reads or the writes of one interval.
type Sample struct {
	Number    int64 // interval number
	Write     bool
	PerSecond float64  // request rate, counting all requests
	Keys      []string // full keys in random order, so any prefix is also a uniform sample
}

// Sampler holds the samples of one node. The zero value is ready to use, and it is safe for
// concurrent use.
type Sampler struct {
	reads, writes [Resolutions][Intervals]reservoir // ring buffers, indexed by interval number
}

// Add records a request. It ignores requests that neither read nor write keys.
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

// Samples returns the samples of the recent intervals that had requests, with at most keysMax keys
// each.
func (s *Sampler) Samples(unixNanos int64, r Resolution, keysMax int) []Sample {
	var all []Sample
	newest := r.Number(unixNanos)
	for number := max(newest-Intervals+1, 0); number <= newest; number++ {
		// The newest interval is incomplete. Count it as at least one second long, so that a few
		// early requests do not appear as a high rate.
		elapsed := min(max(time.Duration(unixNanos)-time.Duration(number)*r.Interval(), time.Second), r.Interval())
		for _, rings := range [...]*[Resolutions][Intervals]reservoir{&s.reads, &s.writes} {
			if count, keys := rings[r][number%Intervals].read(number, keysMax); count > 0 {
				all = append(all, Sample{
					Number:    number,
					Write:     rings == &s.writes,
					PerSecond: float64(count) / elapsed.Seconds(),
					Keys:      keys,
				})
			}
		}
	}
	return all
}

// reservoir accumulates one Sample.
type reservoir struct {
	number atomic.Int64 // interval number; written under mu
	count  atomic.Int64

	mu   sync.Mutex
	keys []string
}

func (r *reservoir) add(number int64, q *kv.Request) {
	if r.number.Load() != number {
		r.begin(number)
	}
	count := r.count.Add(1)
	// The nth request is kept with probability KeysMax/n, and evicts a random key. Every request of
	// the interval is then equally likely to be in the sample.
	if rand.Int64N(count) < KeysMax {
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

// keep stores a key at a random position. The key that was there moves to the end, or is evicted if
// the reservoir is full.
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
