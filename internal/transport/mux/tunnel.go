package mux

import (
	"context"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// tunnelBufferBytes is the buffer of each direction. It fits the memory of one connection slot.
	tunnelBufferBytes = 32 << 10
	// tunnelSilenceMax is how long a tunnel may deliver nothing to its client. A node sends a heartbeat
	// or a ping at least every 20 seconds.
	tunnelSilenceMax = time.Minute
)

// tunnel is the socket of a connection that has arrived inside another.
type tunnel struct {
	net.Conn
	encryptedOnly bool
	ofNode        bool // a node has opened it, so it may carry the protocols of nodes
}

// tunnelAddr is not a *net.TCPAddr, so a certificate need not name it. The node to which the client
// has connected has checked the real source.
type tunnelAddr struct{ net.Addr }

// RemoteAddr implements net.Conn.
func (t *tunnel) RemoteAddr() net.Addr { return tunnelAddr{t.Conn.RemoteAddr()} }

// Reenter makes the listener treat the socket of a connection as a new connection, once Serve has
// returned. That one may use only the protocols of clients, and not the present protocol again. The
// protocol must have Replay set.
func Reenter(served net.Conn, encryptedOnly bool) {
	c := served.LocalAddr().(localAddr).conn
	_ = c.SetDeadline(time.Time{}) // if this fails, so does the next read
	c.inner = &tunnel{Conn: c.socket, encryptedOnly: encryptedOnly}
}

// ReenterAsNode is like Reenter for a tunnel that a node has opened, whose connection may use all other
// protocols. The present one must be NodesOnly, because its caller vouches for the source of that node.
// plain says that the node has proved nothing to that caller. ReenterAsNode then returns false and does
// nothing, unless a plaintext connection would have the same rights.
func ReenterAsNode(served net.Conn, plain bool) bool {
	c := served.LocalAddr().(localAddr).conn
	if plain && c.listener.needsTLS(c) {
		return false
	}
	Reenter(served, false)
	c.inner.ofNode = true
	return true
}

// carries reports whether the connection inside c may use a protocol.
func (c *conn) carries(kind string, p Protocol) bool {
	return kind != c.protocol && (kind == Calls || p.Clients || c.inner.ofNode)
}

// Forward copies bytes between the socket of a connection and the one that open returns, until either
// ends or the port closes. open may return nil. The second socket takes a slot of the same protocol,
// and Forward returns false if there is none. The protocol must have Replay set.
func Forward(served net.Conn, open func(context.Context) net.Conn) bool {
	c := served.LocalAddr().(localAddr).conn
	l := c.listener
	slot := &conn{socket: c.socket, listener: l, peer: c.peer, decided: make(chan struct{})}
	slot.admin.Store(c.admin.Load())
	defer l.conns.forget(slot)
	reserved := l.conns.add(slot)
	if reserved {
		reserved = l.conns.setKind(slot, c.protocol)
	}
	if !reserved {
		c.report(c.protocol, ReasonTooMany, TooMany)
		return false
	}
	target := open(l.accepting)
	if target != nil {
		defer context.AfterFunc(l.accepting, func() { _ = target.Close() })()
		_ = c.SetDeadline(time.Time{}) // if this fails, so does the next read
		copyBothWays(c.socket, target)
	}
	return true
}

// copyBothWays closes target before it returns.
func copyBothWays(client, target net.Conn) {
	var requests sync.WaitGroup
	requests.Go(func() {
		// Hiding the sockets' types avoids splice, which would hold two more file descriptors.
		_, _ = io.CopyBuffer(struct{ io.Writer }{target}, struct{ io.Reader }{client}, make([]byte, tunnelBufferBytes))
		// Closing a socket with unread data resets it. That discards the last responses, and makes
		// kubectl port-forward exit.
		_, _ = io.Copy(io.Discard, client)
		_ = target.Close()
	})
	b := make([]byte, tunnelBufferBytes)
	for renewed, err := (time.Time{}), error(nil); err == nil; {
		if time.Since(renewed) > time.Second { // each update is a call into the runtime's timers
			renewed = time.Now()
			_ = target.SetReadDeadline(renewed.Add(tunnelSilenceMax))
			_ = client.SetWriteDeadline(renewed.Add(tunnelSilenceMax))
		}
		var n int
		n, err = target.Read(b)
		if n > 0 {
			_, err = client.Write(b[:n])
		}
	}
	_ = target.Close()
	if t, ok := client.(interface{ CloseWrite() error }); ok {
		_ = t.CloseWrite()
	}
	_ = client.SetReadDeadline(time.Now().Add(refuseTimeout))
	requests.Wait()
}
