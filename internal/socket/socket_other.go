//go:build !linux || race

package socket

import "net"

// Wrap returns c. The race detector needs the annotations of the standard library's calls.
func Wrap(c net.Conn) net.Conn { return c }
