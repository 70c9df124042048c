//go:build !linux

package link

import (
	"net"
	"time"
)

// roundTrip returns false, because the round-trip time is read only on Linux.
func roundTrip(net.Conn) (time.Duration, bool) { return 0, false }
