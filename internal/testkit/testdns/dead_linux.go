package testdns

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

// Silence makes the kernel drop all connection attempts to a local address until the test ends. It
// does so by filling the queue of a listener that never accepts.
func Silence(tb testing.TB, address string) {
	tb.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = l.Close() })
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err != nil {
		tb.Fatal(err)
	}
	var shrunk error
	err = raw.Control(func(fd uintptr) { shrunk = syscall.Listen(int(fd), 0) })
	if err := errors.Join(err, shrunk); err != nil {
		tb.Fatal(err)
	}
	filler, err := net.DialTimeout("tcp", address, time.Minute)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = filler.Close() })
}
