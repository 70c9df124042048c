package dial

import (
	"context"
	"net"
	"sync"
	"time"
)

// The first byte arrives after two round trips: the connect, and the first exchange of a handshake. A
// whole call, which its receiver may forward, is allowed eight (rule L120).
const (
	firstByteTrips = 2
	callTrips      = 8
)

// A Connect opens a connection.
type Connect = func(ctx context.Context, address string) (net.Conn, error)

// WithAdaptiveTimeout limits a call to a peer whose distance is unknown, for a caller that cannot afford
// to retry with longer timeouts. The call must open its connections with the returned Connect. The
// context is canceled after timeout plus the round trips of a call, which are measured by the first
// byte from the peer, and so include any proxy. A peer that stays silent gets only timeout.
func WithAdaptiveTimeout(
	ctx context.Context, timeout time.Duration, connect Connect,
) (context.Context, Connect, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	began, timer := time.Now(), time.AfterFunc(timeout, cancel)
	heard := sync.OnceFunc(func() {
		elapsed := time.Since(began)
		running := timer.Stop()
		if running {
			timer.Reset(timeout - elapsed + callTrips*elapsed/firstByteTrips)
		}
	})
	measured := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := connect(ctx, address)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, heard: heard}, nil
	}
	return ctx, measured, func() {
		timer.Stop()
		cancel()
	}
}

// watchedConn calls heard whenever data arrives.
type watchedConn struct {
	net.Conn
	heard func()
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.heard()
	}
	return n, err
}
