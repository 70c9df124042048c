package mux

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// inspect calls f with the connection's socket, unless it has none or is closed.
func (c *conn) inspect(f func(fd uintptr)) {
	if socket, ok := c.socket.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(f)
		}
	}
}

// unread reports whether the kernel holds data that the connection has not read.
func (c *conn) unread() bool {
	var bytes int
	c.inspect(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) }) // 0 after an error
	return bytes > 0
}

// sinceData returns the time since the kernel last received data for the connection.
func (c *conn) sinceData() (d time.Duration) {
	c.inspect(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			d = time.Duration(info.Last_data_recv) * time.Millisecond
		}
	})
	return d
}
