package daemon

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/resource/sizing"
)

// garbageCheckEvery is the interval at which followLiveHeap looks at the heap. Caches take much
// longer than that to fill.
const garbageCheckEvery = 250 * time.Millisecond

// gcPercentFor returns the highest value for debug.SetGCPercent at a given size of the live heap. gcPercent
// assumes full caches. A smaller heap may have as much garbage as a full one, up to --gc-percent of
// its own size, and is then collected less often.
func gcPercentFor(c *config, live int64) int {
	if engineOffHeap {
		return c.gcPercent
	}
	const step = 20 // each change stops the world, so small ones are ignored
	allowed := float64(c.gcPercent) * float64(ownBytes(c)) / float64(max(live, 1))
	if allowed >= float64(c.gcPercent) {
		return c.gcPercent
	}
	return max(int(allowed)/step*step, gcPercent(c))
}

// gcPercentWith returns the value for debug.SetGCPercent, given the weight of the store and the heap
// after the last collection. A small store gets only a part of the garbage that gcPercentFor allows.
func gcPercentWith(c *config, weight int64, h sizing.Heap) int {
	most := gcPercentFor(c, h.Live)
	if !c.growGarbage || h.Live == 0 {
		return most
	}
	// The percentage is rounded up, so that it is not 0 as long as any garbage is allowed.
	garbage := sizing.Garbage(weight, h, h.Live*int64(most)/100)
	return int((100*garbage + h.Live - 1) / h.Live)
}

// followLiveHeap applies gcPercentWith until stop is called, unless GOGC overrides it.
// node is nil until the node has been opened.
func followLiveHeap(c *config, node *atomic.Pointer[host.Host]) (stop func()) {
	if os.Getenv("GOGC") != "" || c.gcPercent <= 0 {
		return func() {}
	}
	current, cycles := gcPercent(c), uint64(0)
	samples := []metrics.Sample{
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"},
	}
	var heap sizing.Heap
	collected := make(chan struct{}, 1)
	signalCollection(collected)
	return every(garbageCheckEvery, collected, func() {
		metrics.Read(samples)
		// The scannable heap includes the garbage since the last collection, so only the first sample
		// after each collection counts.
		if n := samples[0].Value.Uint64(); n != cycles {
			cycles = n
			signalCollection(collected)
			heap = sizing.Heap{Live: int64(samples[1].Value.Uint64()), Scannable: int64(samples[2].Value.Uint64())}
		}
		var weight int64
		if h := node.Load(); h != nil {
			weight = h.StoreWeight()
		}
		if percent := gcPercentWith(c, weight, heap); percent != current {
			current = percent
			debug.SetGCPercent(percent)
		}
	})
}

// signalCollection usually sends to c soon after the next collection. A percentage that suited the
// previous live heap would otherwise apply to a larger one, and raise the peak.
func signalCollection(c chan<- struct{}) {
	runtime.AddCleanup(new(*int), func(c chan<- struct{}) {
		select {
		case c <- struct{}{}:
		default:
		}
	}, c)
}

// every calls f on another goroutine, until stop is called: at once, at each interval, and whenever
// early receives. early may be nil.
func every(interval time.Duration, early <-chan struct{}, f func()) (stop func()) {
	done := make(chan struct{})
	var calling sync.WaitGroup
	calling.Go(func() {
		for {
			f()
			select {
			case <-done:
				return
			case <-early:
			case <-cadence.Next(interval):
			}
		}
	})
	return func() {
		close(done)
		calling.Wait()
	}
}
