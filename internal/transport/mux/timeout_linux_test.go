package mux

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestAcceptedConnectionsHaveATimeout: data that nobody acknowledges ends a connection that speaks gRPC.
func TestAcceptedConnectionsHaveATimeout(t *testing.T) {
	d, dial := local(t, nil, Options{SilenceMax: 3 * time.Second})
	dial("PRI *")
	c, err := d.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	raw, err := c.(*conn).Conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var ms int
	if e := raw.Control(func(fd uintptr) { ms, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) }); e != nil || err != nil || ms != 3000 {
		t.Errorf("the user timeout is %d ms, %v, %v, want 3000", ms, e, err)
	}
}
