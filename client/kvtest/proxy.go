package kvtest

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// proxy gives a node a fixed address by forwarding connections to the node's current listener.
type proxy struct {
	listener net.Listener
	running  sync.WaitGroup

	mu      sync.Mutex
	target  string // empty while the node is stopped
	cut     bool
	blocked map[string]bool     // addresses that the node cannot connect to
	conns   map[net.Conn]string // open connections; outgoing ones map to the dialed address
}

func newProxy() (*proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	f := &proxy{listener: l, blocked: map[string]bool{}, conns: map[net.Conn]string{}}
	f.running.Go(f.accept)
	return f, nil
}

func (f *proxy) address() string { return f.listener.Addr().String() }

func (f *proxy) accept() {
	for {
		in, err := f.listener.Accept()
		if err != nil {
			return // the listener was closed
		}
		f.running.Go(func() { f.pass(in) })
	}
}

// pass forwards an incoming connection to the node until either side closes.
func (f *proxy) pass(in net.Conn) {
	defer in.Close()
	f.mu.Lock()
	target := f.target
	f.mu.Unlock()
	if target == "" {
		return
	}
	tracked := f.track(in, "")
	if !tracked {
		return
	}
	defer f.untrack(in)
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	tracked = f.track(out, "")
	if !tracked {
		return
	}
	defer f.untrack(out)
	back := make(chan struct{})
	go func() {
		defer close(back)
		_, _ = io.Copy(in, out) // returns when either connection closes
		_ = in.Close()
	}()
	_, _ = io.Copy(out, in)
	_ = out.Close()
	<-back
}

// track registers a connection. to is the peer's address for an outgoing connection, and otherwise
// empty. If the node is disconnected or the peer is blocked, track closes the connection and
// returns false.
func (f *proxy) track(c net.Conn, to string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cut || f.blocked[to] {
		_ = c.Close()
		return false
	}
	f.conns[c] = to
	return true
}

func (f *proxy) untrack(c net.Conn) {
	_ = c.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.conns, c)
}

// dial opens the node's outgoing connections.
func (f *proxy) dial(ctx context.Context, address string) (net.Conn, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	tracked := f.track(c, address)
	if !tracked {
		return nil, kv.Errorf(kv.Unavailable, "the node is cut off")
	}
	return &trackedConn{Conn: c, proxy: f}, nil
}

// trackedConn is a connection that unregisters itself when it is closed.
type trackedConn struct {
	net.Conn
	proxy *proxy
}

// Close closes the connection.
func (h *trackedConn) Close() error {
	h.proxy.untrack(h.Conn)
	return nil
}

// pointTo forwards new connections to target. If target is empty, they are closed.
func (f *proxy) pointTo(target string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.target = target
}

// setCut disconnects the node from all clients and nodes, or reconnects it.
func (f *proxy) setCut(cut bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cut = cut
	if cut {
		for c := range f.conns {
			_ = c.Close()
		}
	}
}

// setBlocked blocks or unblocks the node's connections to an address.
func (f *proxy) setBlocked(to string, blocked bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.blocked[to] = blocked
	for c, address := range f.conns {
		if blocked && address == to {
			_ = c.Close()
		}
	}
}

func (f *proxy) close() {
	_ = f.listener.Close()
	f.setCut(true)
	f.running.Wait()
}
