//go:build linux || darwin

package client

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// sleepMin is shorter than any suspension. Ignoring smaller changes keeps the total constant while the
// machine runs.
const sleepMin = int64(10 * time.Millisecond)

var asleepTotal atomic.Int64 // ns

// timeAsleep returns how long the machine has been suspended since it started. It never decreases.
// Go's clocks and timers omit that time, but a lease runs out during it (rule L20).
func timeAsleep() time.Duration {
	// In this order, a delay between the readings is never mistaken for sleep.
	var all, awake unix.Timespec
	if unix.ClockGettime(clockWithSleep, &all) != nil || unix.ClockGettime(clockWithoutSleep, &awake) != nil {
		return time.Duration(asleepTotal.Load())
	}
	measured := all.Nano() - awake.Nano()
	for {
		known := asleepTotal.Load()
		if measured < known+sleepMin {
			return time.Duration(known)
		}
		asleepTotal.CompareAndSwap(known, measured)
	}
}
