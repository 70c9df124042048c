package mux

import "net"

// localAddr is a local address that points to its connection, so that a gRPC handler can find the
// connection from the call's peer information.
type localAddr struct {
	net.Addr
	conn *conn
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return localAddr{c.socket.LocalAddr(), c} }

// Disconnect closes the connection whose LocalAddr is given, without waiting for its peer. It
// ignores an address that is not from a Listener.
func Disconnect(local net.Addr) {
	if a, ok := local.(localAddr); ok {
		a.conn.end() // the connection's reader sees the error
	}
}

// Connected reports whether local is the LocalAddr of a Listener's connection that has not ended.
func Connected(local net.Addr) bool {
	a, ok := local.(localAddr)
	return ok && !a.conn.ended.Load()
}
