//go:build !linux

package mux

// unread returns false, because sockets are inspected only on Linux.
func (c *conn) unread() bool { return false }
