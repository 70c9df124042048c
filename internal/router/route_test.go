package router

import (
	"crypto/tls"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestTunnelAttempts counts the connections that one failing tunnel makes to its seed. A crowd of
// clients multiplies them.
func TestTunnelAttempts(t *testing.T) {
	const unused = "unused" // never dialed
	outage := func(r *Router, address string) {
		l, _ := r.link(linkKey{address: address})
		l.route.noteDirect()
		_, _ = l.dial(t.Context(), func() {})
	}
	for _, test := range []struct {
		name     string
		balancer bool
		before   func(r *Router, seed string)
		want     int32
	}{
		{"load balancer", true, func(*Router, string) {}, tunnelAttemptsMin},
		{"node", false, func(*Router, string) {}, 1},
		{"outage", false, outage, 0},
		{"outage with a load balancer", true, outage, 0},
		{"outage of a relayed node", false, func(r *Router, seed string) {
			outage(r, seed)
			r.routeTo(unused).relayed.Store(true)
		}, 1},
		{"another connection is open", false, func(r *Router, seed string) {
			outage(r, seed)
			l, _ := r.link(linkKey{address: seed, lane: 1})
			l.mu.Lock()
			defer l.mu.Unlock()
			l.watchdog.cut = func() {}
		}, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			var attempts atomic.Int32
			var accepting sync.WaitGroup
			defer accepting.Wait()
			defer listener.Close()
			accepting.Go(func() {
				for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
					attempts.Add(1)
					_ = conn.Close()
				}
			})
			seed := listener.Addr().String()
			r := New(Config{Seeds: []string{seed}, TLS: &tls.Config{}, Log: slog.New(slog.DiscardHandler)})
			defer r.Close()
			nodes := []kv.NodeInfo{{ID: 1, Address: unused}}
			if !test.balancer {
				nodes = append(nodes, kv.NodeInfo{ID: 2, Address: seed})
			}
			r.session.LearnAnswer(r.session.Map.Ask(""), &kv.Topology{Nodes: nodes})
			test.before(r, seed)
			attempts.Store(0)
			if _, err := r.routeTo(unused).tunnel(t.Context(), unused); err == nil || attempts.Load() != test.want {
				t.Errorf("got %v after %d attempts, want an error after %d", err, attempts.Load(), test.want)
			}
		})
	}
}
