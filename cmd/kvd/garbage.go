package main

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/cadence"
)

// garbageCheckEvery is the interval at which followLiveHeap looks at the heap. Caches take much
// longer than that to fill.
const garbageCheckEvery = 250 * time.Millisecond

// gcPercentFor returns the value for debug.SetGCPercent at a given size of the live heap. gcPercent
// assumes full caches. A smaller heap may have as much garbage as a full one, up to --gc-percent of
// its own size, and is then collected less often.
func gcPercentFor(c *config, live int64) int {
	const step = 20 // each change stops the world, so small ones are ignored
	allowed := float64(c.gcPercent) * float64(ownBytes(c)) / float64(max(live, 1))
	if allowed >= float64(c.gcPercent) {
		return c.gcPercent
	}
	return max(int(allowed)/step*step, gcPercent(c))
}

// followLiveHeap applies gcPercentFor until stop is called, unless GOGC overrides it.
func followLiveHeap(c *config) (stop func()) {
	if os.Getenv("GOGC") != "" || c.gcPercent <= 0 || engineOffHeap {
		return func() {}
	}
	current, live := gcPercent(c), []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	return every(garbageCheckEvery, func() {
		metrics.Read(live)
		if percent := gcPercentFor(c, int64(live[0].Value.Uint64())); percent != current {
			current = percent
			debug.SetGCPercent(percent)
		}
	})
}

// every calls f on another goroutine, at once and then at each interval, until stop is called.
func every(interval time.Duration, f func()) (stop func()) {
	done := make(chan struct{})
	var calling sync.WaitGroup
	calling.Go(func() {
		for {
			f()
			select {
			case <-done:
				return
			case <-cadence.Next(interval):
			}
		}
	})
	return func() {
		close(done)
		calling.Wait()
	}
}
