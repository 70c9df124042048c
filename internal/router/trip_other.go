//go:build !linux

package router

import (
	"net"
	"time"
)

// kernelRTT returns 0, because querying the round-trip time is not implemented on this platform.
func kernelRTT(net.Conn) time.Duration { return 0 }
