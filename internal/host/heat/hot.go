package heat

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// hotIntervals is the number of complete fine intervals that Hot reads besides the current one.
	hotIntervals = 3
	// hotSamplesMin is how often a key must have been sampled. Under heavy load one sample stands for
	// thousands of requests, so a key that was drawn by chance would seem hot.
	hotSamplesMin = 4
)

// Hot returns the keys that were sampled repeatedly in the last 15 to 20 seconds, with their mean
// rates in that period. There are at most 512, in no particular order.
func (s *Sampler) Hot(unixNanos int64) (hot []kv.HotKey) {
	type tally struct {
		samples int
		rates   [2]float64 // of reads and writes
	}
	newest := Fine.Number(unixNanos)
	first := max(newest-hotIntervals, 0)
	period := max(time.Duration(unixNanos)-time.Duration(first)*Fine.Interval(), time.Second)
	tallies := map[string]tally{}
	for number := first; number <= newest; number++ {
		for kind, ring := range [...]*[Intervals]reservoir{&s.reads[Fine], &s.writes[Fine]} {
			count, keys := ring[number%Intervals].read(number, KeysMax)
			for _, key := range keys {
				t := tallies[key]
				t.samples++
				t.rates[kind] += float64(count) / float64(len(keys)) / period.Seconds()
				tallies[key] = t
			}
		}
	}
	for key, t := range tallies {
		if t.samples >= hotSamplesMin {
			hot = append(hot, kv.HotKey{
				Key:       kv.Key(key),
				Truncated: len(key) == KeyBytesMax,
				Reads:     t.rates[0],
				Writes:    t.rates[1],
			})
		}
	}
	return hot
}
