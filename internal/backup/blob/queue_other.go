//go:build !linux

package blob

import "net"

// sendQueue returns 0 for unknown, so the kernel's buffer is treated like that of a proxy.
func sendQueue(net.Conn) int { return 0 }
