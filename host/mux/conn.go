package mux

import (
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/certs"
)

// conn is an accepted connection.
//
// It may be served provisionally, until its first call decides (Admit), and ends soon without one. A spare one has come for Accept
// when clients had all connections that they may have: another node may stay, and so may a client if there is room by then.
// An anonymous one is encrypted, and its certificate, if any, is nobody's: it has AnonymousBytesMax to show a token.
type conn struct {
	net.Conn // socket, or TLS over it
	socket   net.Conn
	listener *Listener
	peer     certs.Peer
	protocol string // Calls or a magic; Undecided before that is known
	first    []byte // read already, and to be read again

	provisional atomic.Bool
	refused     atomic.Bool
	inPreface   atomic.Bool
	ended       atomic.Bool
	ending      *timeout // of a provisional one
	anonymous   bool
	read        int           // bytes, while it is anonymous
	decided     chan struct{} // closed once it is admitted or has ended
	deciding    sync.Once
}

// encryptedConn is a conn with TLS. It is a type of its own since net/http and package certs know TLS by the methods.
type encryptedConn struct {
	*conn
	tls *certs.Conn
}

// ConnectionState is what the handshake has established.
func (c encryptedConn) ConnectionState() tls.ConnectionState { return c.tls.ConnectionState() }

// WritePair is that of certs.Conn.
func (c encryptedConn) WritePair(head, body []byte) error { return c.tls.WritePair(head, body) }

// served is the connection as those get it who serve it.
func (c *conn) served() net.Conn {
	if c.protocol != Calls && !c.anonymous {
		return c.Conn // any wrapper would lose writev
	}
	if t, ok := c.Conn.(*certs.Conn); ok {
		return encryptedConn{c, t}
	}
	return c
}

// place finds room for a connection that has said what it speaks; false: there is none.
func (c *conn) reserveSlot(public bool) bool {
	l := c.listener
	switch {
	case c.peer.Encrypted && !public && l.options.Knows != nil && !l.options.Knows(c.peer):
		oldest, ok := l.conns.setAnonymous(c)
		if oldest != nil {
			oldest.report(Anonymous, ReasonAnonymous, "too many connections have shown no user's certificate or token yet, and the oldest of them is closed")
		}
		if ok {
			c.anonymous = true
			c.endAfter(sniffTimeout)
		}
		return ok
	case l.conns.setKind(c, c.protocol):
		return true
	case c.protocol == Calls && l.conns.setKind(c, Spare):
		c.endAfter(callTimeout)
		return true
	}
	return false
}

func (c *conn) endAfter(d time.Duration) {
	c.provisional.Store(true)
	c.ending = c.listener.delays.after(d, func() {
		if c.anonymous && !c.refused.Load() {
			c.report(Anonymous, ReasonAnonymous, "a connection has shown no user's certificate or token in time")
		}
		c.end()
	})
}

// Admit reports whether a caller who is known may be served on the connection with this RemoteAddr. All may but
// clients above the bounds, whose connection ends soon: they are to be told TooMany. ofNode: another node calls.
func Admit(from net.Addr, ofNode bool) bool {
	a, ok := from.(provisionalAddr)
	if !ok || !a.conn.provisional.Load() {
		return true
	}
	c := a.conn
	if ofNode && !c.anonymous || c.listener.conns.setKind(c, c.protocol) {
		c.ending.stop()
		c.provisional.Store(false)
		c.decide()
		return true
	}
	if !c.refused.Swap(true) { // further calls buy no time
		c.report(c.protocol, ReasonTooMany, TooMany)
		c.ending.restart(refuseTimeout)
	}
	return false
}

// provisionalAddr is where a provisional connection comes from. It is all that gRPC tells of a connection, so it leads to that.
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

// SetDeadline implements net.Conn. A gRPC server sets a deadline for the preface, and at no other time.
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
	return nil
}

// end closes the socket; whoever serves the connection notices, and closes it. Any goroutine may call it.
func (c *conn) end() {
	_ = c.socket.Close() // it may be closed already
	c.ended.Store(true)
	c.decide()
}

func (c *conn) decide() { c.deciding.Do(func() { close(c.decided) }) }

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	if !c.anonymous || !c.provisional.Load() {
		return c.Conn.Read(b)
	}
	if c.read < AnonymousBytesMax {
		n, err := c.Conn.Read(b[:min(len(b), AnonymousBytesMax-c.read)])
		c.read += n
		return n, err
	}
	<-c.decided // an error now would end the connection before a refusal is written
	if c.provisional.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Read(b)
}
