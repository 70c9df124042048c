package link

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/internal/transport/certs"
)

// roundTrip returns the kernel's smoothed round-trip time of a TCP connection. ok is false if the
// connection is closed or of another kind.
func roundTrip(c net.Conn) (d time.Duration, ok bool) {
	if encrypted, is := c.(*certs.Conn); is {
		c = encrypted.Conn
	}
	socket, is := c.(syscall.Conn)
	if !is {
		return 0, false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // on error, ok stays false
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				d, ok = time.Duration(info.Rtt)*time.Microsecond, true
			}
		})
	}
	return d, ok
}
