// Package cadence lets the periodic tasks of a process share their wake-ups. Waking an idle process
// costs far more than a typical check, and independent timers each wake it at another moment. Here
// every period is counted from one origin, so a task runs together with all tasks whose periods
// divide its own.
//
// The origin is the start of the process, on the monotonic clock. The nodes of a cluster therefore do
// not synchronize their requests to the core.
package cadence

import (
	"context"
	"time"
)

var origin = time.Now()

// Elapsed returns the time since the origin.
func Elapsed() time.Duration { return time.Since(origin) }

// Until returns the time until the next multiple of period, which is more than 0 and at most period.
// It may be very short, so it does not suit a timeout or a backoff.
func Until(period time.Duration) time.Duration { return remaining(Elapsed(), period) }

func remaining(elapsed, period time.Duration) time.Duration { return period - elapsed%period }

// Next returns a channel that receives at the next multiple of period.
func Next(period time.Duration) <-chan time.Time { return time.After(Until(period)) }

// Wait returns true at the next multiple of period, or false as soon as ctx is done.
func Wait(ctx context.Context, period time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-Next(period):
		return true
	}
}

// WaitFor paces a task that has little to do until an event occurs. It waits for the event or the next
// multiple of idle, but at least until the next multiple of busy. It returns false as soon as done is
// closed.
func WaitFor(done, event <-chan struct{}, busy, idle time.Duration) bool {
	earliest := time.Now().Add(Until(busy))
	timer := time.NewTimer(max(Until(busy), Until(idle)))
	defer timer.Stop()
	for {
		select {
		case <-done:
			return false
		case <-timer.C:
			return true
		case <-event:
			event = nil
			timer.Reset(time.Until(earliest))
		}
	}
}
