package main

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

// timeCheckMax limits the wait for the core's leader, because a stale read must work when the core
// has no leader. It allows for a few intercontinental round trips.
const timeCheckMax = 2 * time.Second

// warnOfTime warns if a read at a wall-clock time may miss writes that were acknowledged before
// that time. The time is either the argument at or the duration ago before now. If at is a version,
// no clock is involved and there is no warning.
func (c *invocation) warnOfTime(ctx context.Context, at string, ago time.Duration) {
	from, err := time.Parse(time.RFC3339Nano, at)
	to := from
	if relative, ok := parseAgo(at); ok {
		ago = relative
	}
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
		return // the read will report the connection error
	}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		c.printNotice("warning: this read by time may miss writes: timed out waiting for the core's leader to confirm cluster time")
	case kv.KindOf(err) == kv.Unavailable || kv.KindOf(err) == kv.Invalid: // the read will report other errors
		c.printNotice("warning: this read by time may miss writes: " + kv.AsError(err).Message)
	}
}

// warn calls warnOfTime for the time that the flags select.
func (b *boundFlags) warn(ctx context.Context, c *invocation) {
	c.warnOfTime(ctx, b.at, max(b.staleBy, b.maxStale))
}
