package mux

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/transport/certs"
)

// conn is an accepted connection.
//
// A provisional connection is served only until its first call decides whether it may stay (see
// Admit), and is closed soon if it makes no call. There are two kinds:
//   - A spare connection arrived for Accept when the client limit was reached. It may stay if it
//     comes from another node, or if a client slot has become free by then.
//   - An anonymous connection uses TLS but has no certificate of a known user or node. It must
//     present a token within its first AnonymousBytesMax bytes.
//
// A connection of a Public protocol with Replay is provisional too, but has no time limit. An HTTP
// client may start with a health probe, and then use the same connection for its calls.
type conn struct {
	net.Conn // socket, or a TLS connection over it
	socket   net.Conn
	listener *Listener
	peer     certs.Peer
	protocol string // Calls, or a key of Protocols; initially Undecided
	first    []byte // sniffed bytes that Read must return first

	outer *conn   // the connection inside which this one has arrived, or nil
	inner *tunnel // set by Reenter

	delaying sync.Mutex
	waits    []func() // see DelayRead
	backlog  backlog

	claims claims
	// withdraw holds the result of Options.Presented until it is called.
	withdraw atomic.Pointer[func()]

	admin       atomic.Bool // may take one of adminSlots
	provisional atomic.Bool
	refused     atomic.Bool
	inPreface   atomic.Bool
	ended       atomic.Bool
	ending      *timeout // closes the connection unless it is admitted in time
	anonymous   bool
	read        int           // bytes read while anonymous
	decided     chan struct{} // closed once the connection is admitted or closed
	deciding    sync.Once
}

// encryptedConn is a conn with TLS. It is a separate type because net/http and package certs detect
// TLS by a connection's methods.
type encryptedConn struct {
	*conn
	tls *certs.Conn
}

// ConnectionState returns the result of the TLS handshake.
func (c encryptedConn) ConnectionState() tls.ConnectionState { return c.tls.ConnectionState() }

// WritePair calls certs.Conn.WritePair.
func (c encryptedConn) WritePair(head, body []byte) error { return c.tls.WritePair(head, body) }

// served returns the net.Conn to pass to the connection's handler.
func (c *conn) served() net.Conn {
	if c.first == nil && !c.anonymous {
		return c.Conn // a wrapper would disable writev
	}
	if t, ok := c.Conn.(*certs.Conn); ok {
		return encryptedConn{c, t}
	}
	return c
}

// known reports whether the connection may take a client's slot without presenting a token.
func (c *conn) known() bool {
	knows := c.listener.options.Knows
	return !c.peer.Encrypted || knows == nil || knows(c.peer)
}

// reserveSlot reserves a slot for a connection whose protocol is known. It returns false if none is
// available.
func (c *conn) reserveSlot(public bool) bool {
	l := c.listener
	if !public && !c.known() {
		oldest, ok := l.conns.setAnonymous(c)
		if oldest != nil {
			oldest.report(Anonymous, ReasonAnonymous,
				"too many connections have not presented a user certificate or token yet; closed the oldest")
		}
		if ok {
			c.anonymous = true
			c.endAfter(sniffTimeout)
		}
		return ok
	}
	reserved := l.conns.setKind(c, c.protocol)
	if reserved || c.protocol != Calls {
		return reserved
	}
	// Nodes also call each other over gRPC, and only a call shows who has connected. A spare slot
	// keeps the connection until then.
	reserved = l.conns.setKind(c, Spare)
	if reserved {
		c.endAfter(callTimeout)
	}
	return reserved
}

func (c *conn) endAfter(d time.Duration) {
	c.provisional.Store(true)
	c.ending = c.listener.delays.after(d, func() {
		if c.anonymous && !c.refused.Load() {
			c.report(Anonymous, ReasonAnonymous, "a connection did not present a user certificate or token in time")
		}
		c.end()
	})
}

// Admit reports whether an authenticated caller may be served on the connection whose RemoteAddr is
// from. ofNode says that the caller is another node. Only clients over the connection limit are
// rejected; the caller of Admit should send them TooMany, and their connection is closed shortly
// afterwards.
func Admit(from net.Addr, ofNode bool) bool {
	a, ok := from.(provisionalAddr)
	if !ok || !a.conn.provisional.Load() {
		return true
	}
	c := a.conn
	if c.ending == nil { // a Public connection
		ok := c.listener.conns.setKind(c, HTTP)
		c.provisional.Store(!ok)
		if !ok {
			c.report(HTTP, ReasonTooMany, TooMany)
		} else {
			c.decide()
		}
		return ok
	}
	// A node keeps its spare slot, so the client limit does not apply to it. An anonymous
	// connection must change its kind in any case, or newer ones would evict it.
	admitted := ofNode && !c.anonymous
	if !admitted {
		admitted = c.listener.conns.setKind(c, c.protocol)
	}
	if admitted {
		c.ending.stop()
		c.provisional.Store(false)
		c.decide()
		return true
	}
	already := c.refused.Swap(true)
	if !already { // further calls do not extend the timeout
		c.report(c.protocol, ReasonTooMany, TooMany)
		c.ending.restart(refuseTimeout)
	}
	return false
}

// provisionalAddr is the remote address of a provisional connection. gRPC exposes only the
// addresses of a connection, so the address carries a pointer to it.
type provisionalAddr struct {
	net.Addr
	conn *conn
}

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr {
	if c.provisional.Load() {
		return provisionalAddr{c.socket.RemoteAddr(), c}
	}
	return c.socket.RemoteAddr()
}

// SetDeadline implements net.Conn. A gRPC server sets a deadline only while it waits for the HTTP/2
// preface, so a deadline marks that phase.
func (c *conn) SetDeadline(t time.Time) error {
	c.inPreface.Store(!t.IsZero())
	return c.Conn.SetDeadline(t)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	if c.ending != nil {
		c.ending.stop()
	}
	c.end()
	c.listener.conns.forget(c)
	c.claims.releaseAll()
	return nil
}

// end closes the socket. The connection's handler then gets an error and calls Close. end is safe
// to call from any goroutine.
func (c *conn) end() {
	_ = c.socket.Close() // it may already be closed
	c.ended.Store(true)
	c.decide()
	c.withdrawCertificate()
}

// present reports the certificate of a client that has completed its handshake.
func (c *conn) present(s tls.ConnectionState) {
	if presented := c.listener.options.Presented; presented != nil && !c.peer.Node && c.peer.Name != "" {
		c.withdraw.Store(new(presented(c.peer.Name, s.PeerCertificates[0].NotAfter)))
	}
}

func (c *conn) withdrawCertificate() {
	withdraw := c.withdraw.Swap(nil)
	if withdraw != nil {
		(*withdraw)()
	}
}

func (c *conn) decide() { c.deciding.Do(func() { close(c.decided) }) }

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if !c.provisional.Load() {
		c.listener.sent.Add(uint64(n))
	}
	return n, err
}

const (
	// delayedReadBytes limits a read after a delay to a few dozen calls, whatever the reader's buffer holds.
	delayedReadBytes = 2 << 10
	// readWaitsMax limits the delay of one read, so that pings are still read after a large burst.
	readWaitsMax = 64
	// backlogReadBytes limits a read while waits remain. It holds fewer than readWaitsMax HTTP/2
	// frames, which have at least 9 bytes each, so the backlog shrinks.
	backlogReadBytes = 8 * readWaitsMax
)

// DelayRead makes a later Read of the connection whose LocalAddr is given call wait first. It is safe
// to call from any goroutine. It ignores an address that is not from a Listener.
func DelayRead(local net.Addr, wait func()) {
	if a, ok := local.(localAddr); ok {
		a.conn.delaying.Lock()
		defer a.conn.delaying.Unlock()
		a.conn.waits = append(a.conn.waits, wait)
	}
}

// delay runs the waits of one Read, and returns the part of b that the Read may fill.
func (c *conn) delay(b []byte) []byte {
	c.delaying.Lock()
	waits, limit := c.waits, delayedReadBytes
	c.waits = nil
	if len(waits) > readWaitsMax {
		c.waits = waits[readWaitsMax:]
		waits = waits[:readWaitsMax]
		limit = backlogReadBytes
	}
	c.delaying.Unlock()
	for ; len(waits) > 0 && !c.ended.Load(); waits = waits[1:] {
		waits[0]()
		c.backlog.reset() // this wait is deliberate
		b = b[:min(len(b), limit)]
	}
	return b
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	b = c.delay(b)
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	if !c.provisional.Load() {
		n, err := c.Conn.Read(b)
		c.listener.received.Add(uint64(n))
		c.backlog.read(n, c.unread)
		return n, err
	}
	if !c.anonymous {
		return c.Conn.Read(b)
	}
	if c.read < AnonymousBytesMax {
		n, err := c.Conn.Read(b[:min(len(b), AnonymousBytesMax-c.read)])
		c.read += n
		return n, err
	}
	<-c.decided // an error now would close the connection before its refusal is sent
	if c.provisional.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Read(b)
}
