package dial

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestAdaptiveTimeout runs on a fake clock. Its peer keeps sending, which must not extend the timeout again.
func TestAdaptiveTimeout(t *testing.T) {
	const timeout = 2 * time.Second
	for name, c := range map[string]struct{ trip, want time.Duration }{
		"a near peer":    {time.Millisecond, timeout + 8*time.Millisecond},
		"a distant peer": {400 * time.Millisecond, timeout + 3200*time.Millisecond},
		"a silent peer":  {1500 * time.Millisecond, timeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				ctx, connect, cancel := WithAdaptiveTimeout(t.Context(), timeout, func(context.Context, string) (net.Conn, error) {
					time.Sleep(c.trip)
					return distantConn{trip: c.trip}, nil
				})
				defer cancel()
				ended := make(chan time.Duration, 1)
				context.AfterFunc(ctx, func() { ended <- time.Since(began) })
				conn, err := connect(ctx, "peer")
				for err == nil && ctx.Err() == nil && time.Since(began) < time.Minute {
					_, err = conn.Read(make([]byte, 1))
				}
				if err != nil {
					t.Fatal(err)
				}
				if got := <-ended; got != c.want {
					t.Errorf("the call ended after %v, want %v", got, c.want)
				}
			})
		})
	}
}

// distantConn takes a round trip for each read.
type distantConn struct {
	net.Conn
	trip time.Duration
}

func (c distantConn) Read(b []byte) (int, error) {
	time.Sleep(c.trip)
	return len(b), nil
}
