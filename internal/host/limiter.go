package host

import (
	"context"
	"sync"
	"time"
)

// limiter limits a rate in bytes per second. Each caller waits until the bytes sent before it have
// used up their time.
type limiter struct {
	perSecond int64 // bytes per second, or Off

	mu   sync.Mutex
	next time.Time // earliest time for the next send
}

// wait blocks until n more bytes may be sent. It returns the context's error if ctx is done.
func (l *limiter) wait(ctx context.Context, n int) error {
	const burst = 100 * time.Millisecond // unused time that may be made up later
	if l.perSecond == Off {
		return ctx.Err()
	}
	l.mu.Lock()
	now := time.Now()
	if earliest := now.Add(-burst); l.next.Before(earliest) {
		l.next = earliest
	}
	until := l.next
	l.next = l.next.Add(time.Duration(float64(n) / float64(l.perSecond) * float64(time.Second)))
	l.mu.Unlock()
	if d := until.Sub(now); d > 0 {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
	}
	return ctx.Err()
}
