package router

import (
	"cmp"
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// end holds the deadline of a call.
type end struct {
	timeout time.Duration // used if the context has no deadline; 0 means kv.RequestTimeoutDefault
	timer   *time.Timer   // enforces timeout if the context has no deadline
	// expired is the timer's channel, or nil while it is stopped. A select would pay even for a stopped
	// timer.
	expired     <-chan time.Time
	at          time.Time
	refusedWith time.Duration // the time that was left at the first refusal because of overload
}

// left returns the timeout to send with an attempt. A node would take less than a millisecond for the
// default.
func (e *end) left(now time.Time) time.Duration { return max(e.at.Sub(now), time.Millisecond) }

func (e *end) startTimer(d time.Duration) {
	e.timer.Reset(d)
	e.expired = e.timer.C
}

func (e *end) stopTimer() {
	if e.expired != nil {
		e.timer.Stop()
		e.expired = nil
	}
}

// arm sets the deadline of the call.
func (c *ClientCall) arm(ctx context.Context) {
	if deadline, ok := ctx.Deadline(); ok {
		c.end.at = deadline
		return
	}
	timeout := cmp.Or(c.end.timeout, kv.RequestTimeoutDefault)
	c.end.at = time.Now().Add(timeout)
	c.end.startTimer(timeout)
}
