package mux

import "net"

// localAddr leads from the peer of a gRPC call to its connection.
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
		a.conn.end() // its reader reports the end
	}
}

// Connected reports whether local is the LocalAddr of a Listener's connection that has not ended.
func Connected(local net.Addr) bool {
	a, ok := local.(localAddr)
	return ok && !a.conn.ended.Load()
}
