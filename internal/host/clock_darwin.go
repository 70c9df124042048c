package host

import (
	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/kv"
)

// systemClock returns a function that reads MONOTONIC_RAW, or false if that clock is unavailable.
// On macOS it includes the time asleep, which Go's monotonic time omits.
func systemClock() (func() kv.Instant, bool) {
	if unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, new(unix.Timespec)) != nil {
		return nil, false
	}
	return func() kv.Instant {
		var t unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &t); err != nil {
			panic("cannot read the lease clock: " + err.Error()) // a stopped clock would extend leases
		}
		return kv.Instant(t.Nano())
	}, true
}

// synchronizedSeconds reports that the state of the time service is unknown on this platform.
func synchronizedSeconds() (seconds int64, ok bool) { return 0, false }
