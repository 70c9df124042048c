package cluster

import (
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"testing"
)

// NeedOwners skips the test unless the system shows which process owns a connection, as
// Network.RoundTrip requires.
func NeedOwners(t testing.TB) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	to := l.Addr().(*net.TCPAddr)
	c, err := net.DialTCP("tcp", nil, to)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := socketOf(c.LocalAddr().(*net.TCPAddr), to); err != nil {
		t.Skipf("cannot tell which node has opened a connection: %v", err)
	}
}

// started records the process of a node.
func (n *Network) started(node, pid int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pids[node] = pid
}

// owner returns the node whose process has opened a connection, or Clients. Unlike identify, it works
// for every protocol, and with TLS.
func (n *Network) owner(in *net.TCPConn) int {
	socket, err := socketOf(in.RemoteAddr().(*net.TCPAddr), in.LocalAddr().(*net.TCPAddr))
	if err != nil { // it has been closed already
		return Clients
	}
	n.mu.Lock()
	pids := maps.Clone(n.pids)
	n.mu.Unlock()
	for node, pid := range pids {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
		for _, file := range files {
			if target, err := os.Readlink(file); err == nil && target == socket {
				return node
			}
		}
	}
	return Clients
}
