package mux

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// unread reports whether the kernel holds data that the connection has not read.
func (c *conn) unread() bool {
	var bytes int
	if socket, ok := c.socket.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			// After an error, the socket counts as empty.
			_ = raw.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) })
		}
	}
	return bytes > 0
}
