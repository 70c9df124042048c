package router

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/kvd-db/kvd/certs"
)

func TestSlowNodeGetsNoTunnelAfterAnOutage(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	r := &Router{}
	unused := r.routeTo(listener.Addr().String())
	triesTunnel := func(handshake time.Duration) bool {
		tried := make(chan struct{}, 1)
		found := false
		conn, err := reach(t.Context(), unused, func(ctx context.Context, connect certs.Connect, direct bool) (net.Conn, error) {
			if !direct {
				tried <- struct{}{}
				return nil, errNoTunnel
			}
			conn, err := connect(ctx, unused.address)
			select {
			case <-tried:
				found = true
			case <-time.After(handshake):
			}
			return conn, err
		})
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.Close()
		return found
	}
	leader := r.routeTo("leader")
	fail := func() {
		_, _ = reach(t.Context(), leader, func(context.Context, certs.Connect, bool) (net.Conn, error) { return nil, io.EOF })
	}
	if fail(); !triesTunnel(time.Minute) {
		t.Error("the failure of an address that never worked counted as an outage")
	}
	leader.noteDirect()
	// A TCP connect that the scheduler delays rightly starts a tunnel, so one quiet attempt is enough.
	if fail(); triesTunnel(2*relayAfter) && triesTunnel(4*relayAfter) {
		t.Error("a slow handshake after an outage started a tunnel")
	}
	if r.outage.Store(new(time.Now().Add(-outageAge))); !triesTunnel(time.Minute) {
		t.Error("an old outage still prevents tunnels")
	}
}
