package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/bench/lab"
)

func TestMain(m *testing.M) {
	lab.Main()
	os.Exit(m.Run())
}

// TestServersHaveHosts checks that each server runs on its own host, and that the recorded PID is
// the server's.
func TestServersHaveHosts(t *testing.T) {
	g, err := newNetwork(nodes, time.Millisecond)
	if errors.Is(err, lab.ErrNotAllowed) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	addresses, err := g.addresses(2 * nodes)
	if err != nil || len(addresses) != 2*nodes {
		t.Fatalf("%q, %v", addresses, err)
	}
	c := &cluster{side: "test"}
	defer c.stop()
	for i := range nodes {
		host := g.host(i).Address()
		if !strings.HasPrefix(addresses[i], host+":") || !strings.HasPrefix(addresses[nodes+i], host+":") || addresses[i] == addresses[nodes+i] {
			t.Errorf("server %d on %s has the addresses %s and %s", i+1, host, addresses[i], addresses[nodes+i])
		}
		// fib_trie lists the local addresses of the namespace.
		p := script(t, "grep -qF '|-- "+host+"' /proc/net/fib_trie && echo ready $$ >&2; exec sleep 60")
		p.logPath, p.host = filepath.Join(t.TempDir(), "log"), g.host(i)
		c.processes = append(c.processes, p)
	}
	lines, err := c.start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for i, pid := range c.pids() {
		if want := fmt.Sprint("ready ", pid); lines[i] != want {
			t.Errorf("server %d says %q, want %q", i+1, lines[i], want)
		}
	}
}

// Without link delays, no simulated host is created or entered.
func TestNoHosts(t *testing.T) {
	g, err := newNetwork(nodes, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	if message, err := g.enter(); err != nil || message != "" || g.delayed() || g.host(0) != nil || g.carriers() != nil {
		t.Errorf("%q, %v, host %v, carriers %v", message, err, g.host(0), g.carriers())
	}
	if got, want := g.profiles(7, "127.0.0.1:1"), "http://127.0.0.1:1/debug/pprof/"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
