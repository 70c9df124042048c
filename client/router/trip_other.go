//go:build !linux

package router

import (
	"net"
	"time"
)

// kernelTrip is 0: it is not known how to ask this kernel for the round trip of a connection.
func kernelRTT(net.Conn) time.Duration { return 0 }
