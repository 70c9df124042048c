package host

import (
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Clock is the monotonic clock that a node uses for leases. A lease is safe if the clock rates of
// two nodes differ by less than the allowed margin. This clock therefore runs at the hardware rate,
// which no time daemon adjusts, and keeps running while the machine is suspended (L20):
//
//	Instant = MONOTONIC_RAW + (BOOTTIME - MONOTONIC)
//
// The second term is the time spent suspended. The clock has no bias in either direction, so both a
// leader and the nodes that support it can use it. On macOS, MONOTONIC_RAW includes that term. On
// systems without these clocks, it uses Go's monotonic time.
//
// Readings never decrease, even across goroutines.
type Clock struct {
	source func() kv.Instant
	last   atomic.Int64
}

// NewClock returns a clock that starts at 1, so that 0 is never a valid reading.
func NewClock() *Clock {
	if source, ok := systemClock(); ok {
		base := source() - 1
		return &Clock{source: func() kv.Instant { return source() - base }}
	}
	start := time.Now()
	return &Clock{source: func() kv.Instant { return kv.Instant(time.Since(start)) + 1 }}
}

// synchronized reports whether the kernel's clock follows a time service, and wall shows that clock.
func synchronized(wall func() time.Time) bool {
	kernel, ok := synchronizedSeconds()
	return ok && wall().Sub(time.Unix(kernel, 0)).Abs() < 2*time.Second
}

// Now returns the current time. Call it after receiving the inputs that the reading will be applied
// to.
func (c *Clock) Now() kv.Instant {
	now := int64(c.source())
	for {
		last := c.last.Load()
		if now <= last {
			return kv.Instant(last)
		}
		advanced := c.last.CompareAndSwap(last, now)
		if advanced {
			return kv.Instant(now)
		}
	}
}
