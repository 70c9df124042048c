package endurance

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	peakWriters = 64
	peakRounds  = 3
	peakTurn    = 15 * time.Second // includes several flushes
)

// comparePeaks prints the peak rate of puts against that of a new cluster with the same live data. The two
// take turns, and the order changes with each round.
func (r *run) comparePeaks() {
	r.must(r.backup.Kill()) // the new cluster has none
	fresh := start(r.T)
	fresh.fill()
	for round := range peakRounds {
		rates := map[*run]float64{}
		for _, c := range [2][2]*run{{r, fresh}, {fresh, r}}[round%2] {
			rates[c] = c.peak()
		}
		r.Logf("peak puts per second: %.0f against %.0f in a new cluster, a ratio of %.2f", rates[r], rates[fresh], rates[r]/rates[fresh])
	}
}

// peak overwrites random keys in a closed loop, and returns the puts per second.
func (r *run) peak() float64 {
	turn, cancel := context.WithTimeout(r.Context(), peakTurn)
	defer cancel()
	var puts atomic.Int64
	var all sync.WaitGroup
	for range peakWriters {
		all.Go(func() {
			for turn.Err() == nil {
				if _, err := r.db.Put(r.Context(), smallKey(rand.IntN(*keys)), value(0, valueBytes)); err != nil {
					r.Errorf("a put at the peak rate: %v", err)
					return
				}
				if turn.Err() == nil {
					puts.Add(1)
				}
			}
		})
	}
	all.Wait()
	return float64(puts.Load()) / peakTurn.Seconds()
}
