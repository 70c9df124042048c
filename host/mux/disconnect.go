package mux

import "net"

// localAddr leads from the peer of a gRPC call to its connection.
type localAddr struct {
	net.Addr
	socket net.Conn
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return localAddr{c.socket.LocalAddr(), c.socket} }

// Disconnect closes the connection whose LocalAddr is given, without waiting for its peer. It
// ignores an address that is not from a Listener.
func Disconnect(local net.Addr) {
	if a, ok := local.(localAddr); ok {
		_ = a.socket.Close() // its reader reports the end
	}
}
