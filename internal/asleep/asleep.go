//go:build linux || darwin

package asleep

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// sleepMin is shorter than any suspension. Ignoring smaller changes keeps the total constant while the
// machine runs.
const sleepMin = int64(10 * time.Millisecond)

var total atomic.Int64 // ns

// Total returns how long the machine has been suspended since it started. It never decreases.
func Total() time.Duration {
	// In this order, a delay between the readings is never mistaken for sleep.
	var all, awake unix.Timespec
	if unix.ClockGettime(clockWithSleep, &all) != nil || unix.ClockGettime(clockWithoutSleep, &awake) != nil {
		return time.Duration(total.Load())
	}
	measured := all.Nano() - awake.Nano()
	for {
		known := total.Load()
		if measured < known+sleepMin {
			return time.Duration(known)
		}
		total.CompareAndSwap(known, measured)
	}
}
