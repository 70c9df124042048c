package link

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/internal/transport/certs"
)

// readTCPInfo returns the kernel's view of a TCP connection. ok is false if the connection is closed or
// of another kind.
func readTCPInfo(c net.Conn) (i tcpInfo, ok bool) {
	if encrypted, is := c.(*certs.Conn); is {
		c = encrypted.Conn
	}
	socket, is := c.(syscall.Conn)
	if !is {
		return i, false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // on error, ok stays false
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				i.roundTrip = time.Duration(info.Rtt) * time.Microsecond
				// A delayed acknowledgment also causes a retransmission, which arrives as a duplicate.
				i.lost = info.Total_retrans - info.Dsack_dups
				i.sent = info.Data_segs_out
				ok = true
			}
		})
	}
	return i, ok
}
