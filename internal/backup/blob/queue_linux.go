package blob

import (
	"net"

	"golang.org/x/sys/unix"
)

// sendQueue returns the number of bytes that the peer has not acknowledged, or 0 if it is unknown.
func sendQueue(c net.Conn) (bytes int) {
	if tcp, ok := c.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
		}
	}
	return bytes
}
