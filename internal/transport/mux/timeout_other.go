//go:build !linux

package mux

import (
	"net"
	"time"
)

// setUserTimeout does nothing on this platform. gRPC's keepalive pings detect dead connections
// instead.
func setUserTimeout(net.Conn, time.Duration) {}
