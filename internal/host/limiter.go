package host

import (
	"context"

	"golang.org/x/time/rate"
)

// limiterBurstMax keeps a burst within an int.
const limiterBurstMax = 1 << 30

// newLimiter returns a limiter of bytes per second, which may be Off. It makes up for at most a tenth
// of a second that was not used.
func newLimiter(perSecond int64) *rate.Limiter {
	if perSecond == Off {
		return rate.NewLimiter(rate.Inf, limiterBurstMax)
	}
	return rate.NewLimiter(rate.Limit(perSecond), int(min(perSecond/10+1, limiterBurstMax)))
}

// waitBytes blocks until n more bytes may be sent. It takes them in pieces, because WaitN refuses more
// than the burst.
func waitBytes(ctx context.Context, l *rate.Limiter, n int) error {
	for ; n > 0; n -= l.Burst() {
		if err := l.WaitN(ctx, min(n, l.Burst())); err != nil {
			return err
		}
	}
	return ctx.Err()
}
