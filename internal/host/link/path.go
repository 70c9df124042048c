package link

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"

	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// path is the route to a peer for as long as that does not change.
type path struct {
	relay  *Peer           // nil if the route is direct
	ctx    context.Context // ends when the route changes
	cancel context.CancelFunc

	mu     sync.Mutex
	others []socket // the connections that Peers.Open has returned; some may be closed
}

// socket is a connection that can tell whether it is closed.
type socket interface {
	net.Conn
	syscall.Conn
}

func newPath(peer context.Context, relay *Peer) *path {
	on := &path{relay: relay}
	on.ctx, on.cancel = context.WithCancel(peer)
	return on
}

func (on *path) via() kv.NodeID {
	if on.relay == nil {
		return route.Direct
	}
	return on.relay.id
}

// end closes the other connections on the path. Their owners reconnect on the new one, instead of
// waiting for their own, much longer timeouts.
func (on *path) end() {
	on.cancel()
	on.mu.Lock()
	others := on.others
	on.others = nil
	on.mu.Unlock()
	for _, c := range others {
		_ = c.Close()
	}
}

// adopt makes end close a connection. It returns false if the path has ended already. The
// connection is not wrapped to notice its closing, because that would hide its type from gRPC and
// from writev. No connection is missed, because end cancels on.ctx before it takes the list.
func (on *path) adopt(conn net.Conn) bool {
	on.mu.Lock()
	defer on.mu.Unlock()
	if c, ok := conn.(socket); ok {
		on.others = append(slices.DeleteFunc(on.others, isClosed), c)
	}
	return on.ctx.Err() == nil
}

func isClosed(c socket) bool {
	raw, err := c.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// connector returns the function that opens plain connections to a peer on a path.
func (p *Peers) connector(x *Peer, on *path, direct certs.Connect) certs.Connect {
	if on.relay == nil {
		return direct
	}
	return func(ctx context.Context, _ string) (net.Conn, error) {
		return p.tunnel(ctx, *on.relay.address.Load(), x.id)
	}
}

// Open opens a plain connection for other traffic than links. If the address is a peer's, the
// connection takes the same route as the link, and is closed when that route changes. If the route
// changes during an attempt, Open tries again on the new one.
func (p *Peers) Open(ctx context.Context, address string, direct certs.Connect) (net.Conn, error) {
	x := p.at(address)
	for x != nil && x.ctx.Err() == nil {
		on := x.path.Load()
		attempt, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(on.ctx, cancel)
		conn, err := p.connector(x, on, direct)(attempt, address)
		stop()
		cancel()
		switch {
		case err == nil:
			adopted := on.adopt(conn)
			if adopted {
				return conn, nil
			}
			_ = conn.Close()
		case ctx.Err() != nil:
			return nil, err
		case on.ctx.Err() == nil:
			p.routes.report(on, func(t *route.Table, now kv.Instant) { t.Refused(now, x.id, on.via()) })
			return nil, err
		}
	}
	return direct(ctx, address)
}

// at returns the peer that has an address, or nil. A dead node may still be registered at the address
// of a live one.
func (p *Peers) at(address string) (found *Peer) {
	for _, x := range p.All() {
		if p.addresses.Lists(x.id, address) && (found == nil || x.up.Load()) {
			found = x
		}
	}
	return found
}
