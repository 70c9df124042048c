package router

import (
	"context"
	"io"
	"time"
)

// race runs n attempts to open a connection, in order. The next one starts when one has failed, or
// when overdue returns true, which is asked at every interval. race returns the first connection and
// its index, after it has ended all other attempts. If all fail, the index is -1.
func race[C io.Closer](
	ctx context.Context, n int, interval time.Duration, overdue func() bool, open func(context.Context, int) (C, error),
) (conn C, winner int, errs []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conns, ended := make([]C, n), make(chan int)
	winner, errs = -1, make([]error, n)
	started, running := 0, 0
	next := func() {
		if i := started; i < n && winner < 0 {
			started, running = started+1, running+1
			go func() {
				conns[i], errs[i] = open(ctx, i)
				ended <- i
			}()
		}
	}
	next()
	for running > 0 {
		select {
		case <-time.After(interval):
			if overdue() {
				next()
			}
		case i := <-ended:
			running--
			switch {
			case errs[i] != nil:
				next()
			case winner >= 0:
				_ = conns[i].Close()
			default:
				conn, winner = conns[i], i
				cancel()
			}
		}
	}
	return conn, winner, errs
}
