package cluster

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
)

// NewIsolated is like New, but the nodes run in a network namespace of their own, so that clients reach
// none of their addresses. Cluster.Entrance is forwarded to the first node. It needs root on Linux.
func NewIsolated(t testing.TB, nodes int, flags ...string) *Cluster {
	t.Helper()
	host := NewHost(t)
	c := New(t, nodes, flags...)
	c.host = host
	c.Entrance, _ = c.Forward(t, "127.0.0.1:0", c.Nodes[0])
	return c
}

// Inside runs f in the nodes' network. That applies to the sockets and processes that f creates on the
// calling goroutine.
func (c *Cluster) Inside(f func()) { onHost(c.host, f) }

// Forward listens on an address and passes its connections to the given nodes in turn, like a TCP load
// balancer without health checks. It ends with the test, or when stop is called.
func (c *Cluster) Forward(t testing.TB, listen string, to ...*Node) (address string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", listen)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	pass := func(to, from net.Conn) {
		defer context.AfterFunc(ctx, func() { _ = from.Close() })()
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	group.Go(func() {
		for turn := 0; ; turn++ {
			in, err := l.Accept()
			if err != nil {
				return // the listener was closed
			}
			var out net.Conn
			if c.Inside(func() { out, err = net.Dial("tcp", to[turn%len(to)].listen) }); err != nil {
				_ = in.Close()
				continue
			}
			group.Go(func() { pass(out, in) })
			group.Go(func() { pass(in, out) })
		}
	})
	stop = func() {
		_ = l.Close()
		cancel()
		group.Wait()
	}
	t.Cleanup(stop)
	return l.Addr().String(), stop
}
