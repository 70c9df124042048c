package main

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

// timeCheckMax bounds the wait for the core's leader: a stale read must work without one. It allows
// for a few round trips to another continent.
const timeCheckMax = 2 * time.Second

// warnOfTime warns if a read by time may miss writes that were acknowledged before that time. at is
// the text that named the state, and ago its distance from now; a version needs no clock.
func (c *invocation) warnOfTime(ctx context.Context, at string, ago time.Duration) {
	from, err := time.Parse(time.RFC3339Nano, at)
	to := from
	if ago > 0 {
		to = time.Now()
		from = to.Add(-ago)
	} else if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(timeCheckMax, c.globals.timeout))
	defer cancel()
	s, err := c.store(ctx)
	if checker, ok := s.(store.TimeChecker); ok {
		err = checker.CheckTime(ctx, from, to)
	} else if ctx.Err() == nil {
		return // the read reports why there is no connection
	}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		c.printNotice("warning: this read by time may miss writes: the core's leader did not confirm cluster time in time")
	case kv.KindOf(err) == kv.Unavailable || kv.KindOf(err) == kv.Invalid: // the read reports other errors
		c.printNotice("warning: this read by time may miss writes: " + kv.AsError(err).Message)
	}
}

// warn is warnOfTime for the flags of a read.
func (b *boundFlags) warn(ctx context.Context, c *invocation) {
	c.warnOfTime(ctx, b.at, max(b.staleBy, b.maxStale))
}
