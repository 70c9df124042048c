// Package mux serves several protocols on one port. It identifies the protocol of a connection by
// its first bytes:
//
//	                                          ┌─ one of Protocols ─► its Serve function
//	Listener.Accept ─► sniff ─┬───────────────┤
//	                          └─ TLS ─► sniff ┴─ anything else ─► Accept ─► gRPC, which rereads those bytes
//
// Invariants:
//   - The number of connections is limited per protocol and for all clients together. Connections
//     from other nodes are counted separately, so clients cannot crowd them out. Admins have a few
//     slots beyond the limits.
//   - A connection over a limit is refused in its own protocol. A gRPC connection is refused at its
//     first call (see conn.go), because only a call shows whether it comes from another node.
//   - A connection that sends nothing is closed after a timeout, or sooner if there are too many.
//     The same holds for a TLS connection that does not authenticate, which takes no client slot in
//     the meantime.
//   - If TLS is required, no handler ever sees a plaintext connection.
//   - A connection inside a tunnel passes all the checks of a new one (see tunnel.go).
//   - Close closes the connections that Accept has not returned, and waits for their handlers.
//
// The package understands only as much of each protocol as it needs to send a refusal (see
// refuse.go), and to separate gRPC from HTTP on a connection that carries both (see http2.go).
package mux

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/backoff"
	"github.com/kvd-db/kvd/internal/transport/certs"
)

// MagicBytes is the length of a magic: the first bytes of a connection, which identify its
// protocol.
const MagicBytes = 4

// Protocols maps a magic to the non-gRPC protocol whose connections start with it.
type Protocols map[string]Protocol

// Protocol describes how to serve one non-gRPC protocol.
type Protocol struct {
	Serve     func(net.Conn) // called after the magic is read; the connection closes on return
	ConnsMax  int            // connections beyond this number are refused
	Clients   bool           // connections count toward Options.ClientsMax
	NodesOnly bool           // TLS connections need a node certificate
	Public    bool           // needs no authentication, so connections are never Anonymous
	Refuse    Refusal
	// ServeKinds, if set, replaces Serve for a protocol whose connections have several purposes. become
	// moves the connection to the slots of another key of Protocols, and returns false if none is free.
	// That key must not have the length of a magic.
	ServeKinds func(c net.Conn, become func(kind string) bool)
	// Replay makes Serve read the magic again, from a connection whose addresses work with Admit
	// and Disconnect. It is implied for HTTP. If the protocol is also Public, Admit moves the
	// connection to the kind HTTP.
	Replay bool
	// Reserved is the number of connections that are served even if Options.ClientsMax is reached.
	Reserved int
	// HTTP2, in the entry for HTTP, says that an HTTPServer serves all methods. A TLS client that
	// offers both h2 and http/1.1 then gets h2, on which it can use HTTP and gRPC (see http2.go).
	HTTP2 bool
}

// Options sets the limits and the TLS configuration of a Listener. A zero value in any field
// selects its default.
type Options struct {
	ClientsMax   int // limit on client connections across all protocols; default none
	CallsMax     int // limit on connections returned by Accept
	SpareMax     int // extra connections for nodes beyond that limit; negative for none
	UndecidedMax int // limit on Undecided connections, and separately on Refused ones
	// SilenceMax is how long data sent on a connection returned by Accept may go unacknowledged
	// (TCP_USER_TIMEOUT). The default is the system's.
	SilenceMax time.Duration
	Refuse     Refusal // refuses connections beyond CallsMax and SpareMax
	// Refused is called for each refused connection and each accept error. It must not block.
	Refused func(Report)

	TLS           *certs.Acceptor // if nil, TLS handshakes are refused
	ALPN          []string        // protocols that a handshake may negotiate, preferred first
	EncryptedOnly bool            // refuse plaintext connections
	// PlainAt, if set, reports whether plaintext connections are accepted at a local address.
	PlainAt func(local net.Addr) bool
	// Knows reports whether a TLS handshake identified a node or a user. If not, the connection is
	// Anonymous until Admit is called. If Knows is nil, all peers count as known.
	Knows        func(certs.Peer) bool
	AnonymousMax int
	// IsAdmin, if set, reports whether a TLS handshake identified an admin, for whom a few slots are reserved.
	IsAdmin func(certs.Peer) bool
	// Presented, if set, is called with the name and the expiry time of each verified certificate that is
	// not a node's. It must not block. closed is called once, when the connection closes.
	Presented func(name string, expires time.Time) (closed func())
}

// Connection kinds other than the magics of Protocols. None has the length of a magic, so they
// cannot collide.
const (
	Undecided = "undecided"
	Calls     = "calls"     // within the limit and returned by Accept; normally gRPC
	Spare     = "spare"     // returned by Accept, but beyond the limit for Calls
	Anonymous = "anonymous" // served provisionally, in any protocol, until it authenticates
	Refused   = "refused"
)

const (
	callsMaxDefault     = 16 << 10
	spareMaxDefault     = 64
	undecidedMaxDefault = 4096
	anonymousMaxDefault = 1024
	// sniffTimeout is how long a connection may take to send its magic, including the TLS
	// handshake. An anonymous connection gets the same time again to authenticate. Like
	// callTimeout, it grows while the node or its clients are slow (see timeout.go). It is short
	// otherwise, so that a lightly loaded node closes idle sockets quickly.
	sniffTimeout = 5 * time.Second
	// evictionGrace is the time that a connection gets to send its magic when others are waiting
	// for its slot. Meanwhile the port accepts no connections, not even from other nodes.
	evictionGrace = 100 * time.Millisecond
	// callTimeout is how long a spare connection may take to make its first call. Those slots are
	// reserved for nodes, which send a call immediately.
	callTimeout = time.Second
	// refuseTimeout is how long a refused connection stays open to receive the reason.
	refuseTimeout = time.Second
)

// AnonymousBytesMax is the number of bytes read from an anonymous connection before it must have
// authenticated.
const AnonymousBytesMax = 4 << 10

// Listener multiplexes one port. As a net.Listener, it returns only the connections that match none
// of its Protocols, which are normally gRPC.
type Listener struct {
	net.Listener
	options        Options
	protocols      Protocols
	conns          connTable
	delays         delays
	received, sent atomic.Uint64   // see Traffic
	accepted       chan net.Conn   // connections waiting for Accept
	accepting      context.Context // ends when the port closes
	end            context.CancelFunc
	stopped        chan struct{} // closed when the accept loop has exited
	closing        sync.Once
	group          sync.WaitGroup
	err            error // error that ended the accept loop; valid once stopped is closed
}

// Open starts accepting connections from l; closing the Listener closes l. No magic may match the
// start of an HTTP/2 preface or a TLS ClientHello.
func Open(l net.Listener, protocols Protocols, o Options) *Listener {
	if o.Refused == nil {
		o.Refused = func(Report) {}
	}
	if protocols[HTTP].HTTP2 {
		o.ALPN = preferHTTP2(o.ALPN)
	}
	bounds := map[string]bound{
		Undecided: {max: cmp.Or(o.UndecidedMax, undecidedMaxDefault), byAge: list.New()},
		Anonymous: {max: cmp.Or(o.AnonymousMax, anonymousMaxDefault), byAge: list.New()},
		Refused:   {max: cmp.Or(o.UndecidedMax, undecidedMaxDefault)},
		Calls:     {max: cmp.Or(o.CallsMax, callsMaxDefault), clients: true},
		Spare:     {max: cmp.Or(o.SpareMax, spareMaxDefault)},
	}
	for magic, p := range protocols {
		bounds[magic] = bound{max: p.ConnsMax, clients: p.Clients, reserved: p.Reserved}
	}
	m := &Listener{
		Listener:  l,
		options:   o,
		protocols: maps.Clone(protocols),
		accepted:  make(chan net.Conn),
		stopped:   make(chan struct{}),
		conns: connTable{
			bounds:     bounds,
			clientsMax: o.ClientsMax,
			conns:      map[*conn]*entry{},
			count:      map[string]int{},
			encrypted:  map[string]int{},
		},
	}
	m.accepting, m.end = context.WithCancel(context.Background())
	m.group.Go(m.run)
	return m
}

func (l *Listener) run() {
	defer close(l.stopped)
	pauses := backoff.Policy{Min: 5 * time.Millisecond, Max: time.Second}
	pause := pauses.Min
	for {
		c, err := l.Listener.Accept()
		switch {
		case err == nil:
			pause = pauses.Min
			l.take(c, nil)
			runtime.Gosched() // a flood must wait in the socket, and not in the run queue ahead of heartbeats
		case errors.Is(err, net.ErrClosed):
			l.err = err
			return
		default: // probably temporary, such as running out of file descriptors
			l.options.Refused(Report{Kind: Undecided, Reason: ReasonTooMany, Why: err.Error()})
			select {
			case <-l.accepting.Done():
			case <-time.After(pause):
			}
			pause = pauses.Next(pause)
		}
	}
}

// take registers a new connection and dispatches it on its own goroutine. While there are too many
// Undecided connections it blocks, which also blocks the accept loop.
func (l *Listener) take(socket net.Conn, outer *conn) {
	const pollInterval = time.Millisecond
	for {
		closed, ok := l.conns.hasRoom()
		if closed != nil {
			closed.report(Undecided, ReasonTooMany,
				"too many connections have not sent any data yet; closed the oldest")
		}
		if ok {
			break
		}
		time.Sleep(pollInterval)
	}
	c := &conn{
		Conn:     socket,
		socket:   socket,
		listener: l,
		outer:    outer,
		protocol: Undecided,
		decided:  make(chan struct{}),
	}
	added := l.conns.add(c)
	if !added {
		_ = socket.Close()
		return
	}
	l.group.Go(func() {
		handedOut := l.dispatch(c)
		if c.inner != nil {
			l.conns.forget(c)
			c.withdrawCertificate()
			l.take(socket, c)
		} else if !handedOut {
			_ = c.Close()
		}
	})
}

// sniff returns the first MagicBytes of a connection. For a TLS connection, it performs the
// handshake and returns the first decrypted bytes.
func (l *Listener) sniff(c *conn) ([]byte, error) {
	began := time.Now()
	silent := l.delays.after(sniffTimeout, func() {
		c.report(Undecided, ReasonSilent, fmt.Sprintf("a connection did not identify its protocol within %v",
			time.Since(began).Round(time.Second)))
		c.end()
	})
	defer silent.stop()
	first := make([]byte, MagicBytes)
	if _, err := io.ReadFull(c.Conn, first); err != nil {
		return nil, err
	}
	l.delays.observe(time.Since(began))
	if certs.IsHello(first) && l.options.TLS != nil {
		socket := c.socket
		if c.outer != nil {
			socket = c.outer.inner
		}
		// The deadline is only a backstop: the timeout above ends the wait for a handshake slot by
		// closing c.decided.
		t, err := l.options.TLS.Accept(socket, first, l.options.ALPN, began.Add(2*timeoutMax), c.decided)
		if err != nil {
			return nil, err
		}
		c.Conn = t
		c.peer = certs.PeerOfConn(t)
		c.admin.Store(l.options.IsAdmin != nil && l.options.IsAdmin(c.peer))
		c.present(t.ConnectionState())
		if _, err := io.ReadFull(t, first); err != nil {
			return nil, err
		}
		l.delays.observe(time.Since(began))
	}
	return first, nil
}

// dispatch serves a connection, refuses it, or passes it to Accept. It returns true in the last
// case.
func (l *Listener) dispatch(c *conn) (handedOut bool) {
	first, err := l.sniff(c)
	if err != nil {
		c.refuseUndecided(err)
		return false
	}
	if certs.IsHello(first) {
		// Any non-TLS response tells the client that TLS is off.
		c.refuse(ReasonNoCerts, noCerts, RefuseHTTP(http.StatusBadRequest))
		return false
	}
	kind, p := l.protocols.find(string(first))
	if c.isMixed(first) {
		kind, p = c.mixedProtocol()
	}
	c.protocol = kind
	if kind == Calls {
		p.Replay = true
		p.Refuse = l.options.Refuse
	}
	if p.Replay {
		c.first = first
		c.provisional.Store(p.Public)
	}
	switch {
	case !c.peer.Encrypted && l.needsTLS(c):
		c.refuse(ReasonPlain, certs.EncryptedOnly, plainRefusal(first, p))
	case c.outer != nil && !c.outer.carries(kind, p):
		c.refuse(ReasonNotNode, clientsOnly, p.Refuse)
	case p.NodesOnly && c.peer.Encrypted && !c.peer.Node:
		c.refuse(ReasonNotNode, nodesOnly, p.Refuse)
	default:
		return l.serve(c, p)
	}
	return false
}

// serve reserves a slot for c and passes it to its protocol. It reports whether c was handed out.
func (l *Listener) serve(c *conn, p Protocol) bool {
	reserved := c.reserveSlot(p.Public)
	switch {
	case !reserved:
		c.refuse(ReasonTooMany, TooMany, p.Refuse)
	case c.protocol == Calls:
		return l.handOut(c)
	case p.ServeKinds != nil:
		p.ServeKinds(c.served(), func(kind string) bool { return l.conns.setKind(c, kind) })
	default:
		p.Serve(c.served())
	}
	return false
}

// needsTLS reports whether the port, the local address or the tunnel of a connection forbids plaintext.
func (l *Listener) needsTLS(c *conn) bool {
	o := &l.options
	return o.EncryptedOnly || o.PlainAt != nil && !o.PlainAt(c.socket.LocalAddr()) ||
		c.outer != nil && c.outer.inner.encryptedOnly
}

func (l *Listener) handOut(c *conn) bool {
	setUserTimeout(c.socket, l.options.SilenceMax)
	select {
	case l.accepted <- c.served():
		return true
	case <-l.accepting.Done():
		return false
	}
}

// Counts returns the number of connections of each kind, and how many of them use TLS.
func (l *Listener) Counts() (all, encrypted map[string]int) { return l.conns.counts() }

// Traffic returns the bytes that were received from and sent to clients over gRPC and HTTP, without
// the overhead of TLS. Provisional connections do not count.
func (l *Listener) Traffic() (received, sent uint64) { return l.received.Load(), l.sent.Load() }

// Accept returns the next connection that matches none of the Protocols.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.stopped:
		return nil, l.err
	}
}

// Close stops accepting, closes the connections of Protocols, and waits for their handlers to
// return.
func (l *Listener) Close() error {
	err := l.stopAccepting()
	l.conns.close()
	l.group.Wait()
	return err
}

// Graceful returns a view of the listener whose Close only stops accepting. A server closes its
// listener at the start of a graceful shutdown, and the connections of Protocols must outlive that.
func (l *Listener) Graceful() net.Listener { return graceful{l} }

type graceful struct{ *Listener }

// Close implements net.Listener.
func (g graceful) Close() error { return g.stopAccepting() }

// stopAccepting closes the port. A gRPC server does not start shutting down while it waits for a
// connection's preface, so such connections are closed after callTimeout.
func (l *Listener) stopAccepting() (err error) {
	l.closing.Do(func() {
		err = l.Listener.Close()
		l.end()
		l.delays.after(callTimeout, l.conns.endPrefaces)
	})
	return err
}
