package link

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

// TestSlowHandshakesConnect: a peer that needs longer for a handshake than the first timeout allows
// is still reached (L88).
func TestSlowHandshakesConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		self := sampleHandshake()
		p := NewPeers(Options{Self: func() Handshake { return self }, Lost: func(kv.NodeID) {}, Log: hclog.NewNullLogger()})
		p.duplicates = &duplicateWatch{self: p.self}
		p.dial = func(ctx context.Context, _ string) (net.Conn, error) {
			near, far := net.Pipe()
			p.group.Go(func() {
				defer far.Close()
				l := newLink(far)
				_, _ = l.in.Discard(len(Magic))
				if _, err := l.handshake(); err != nil {
					return
				}
				time.Sleep(3 * handshakeTimeout)
				back := self
				back.Node, back.To = self.To, self.Node
				if l.welcome(&back) == nil {
					_, _ = l.read() // until the other end closes
				}
			})
			return near, nil
		}
		defer p.Close()
		p.Connect([]kv.NodeInfo{{ID: self.To, Address: "127.0.0.1:1"}})
		for began := time.Now(); len(p.Missing()) > 0; time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("no link was opened")
			}
		}
	})
}
