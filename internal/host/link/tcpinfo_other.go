//go:build !linux

package link

import "net"

// readTCPInfo returns false, because the kernel's view of a connection is read only on Linux.
func readTCPInfo(net.Conn) (tcpInfo, bool) { return tcpInfo{}, false }
