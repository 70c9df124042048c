package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/bench/lab"
)

func TestMain(m *testing.M) {
	lab.Main()
	pressureMain()
	os.Exit(m.Run())
}

func TestDistances(t *testing.T) {
	const ms = time.Millisecond
	d, err := parseDistances("1ms,15ms,20ms")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := d.String(), "regions 1 and 2 1ms, 1 and 3 15ms, 2 and 3 20ms"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	for _, bad := range []string{"", "1ms", "1ms,1ms,1ms,1ms", "1,1,1", "1ms,1ms,-1ms", "1ms,1ms,1s"} {
		if d, err := parseDistances(bad); err == nil {
			t.Errorf("%q is %v", bad, d)
		}
	}
	// The client is close to its region's node, and has that node's delay to the other nodes.
	g := &network{delay: ms / 4, regions: d}
	for _, c := range []struct {
		region int
		want   []time.Duration // from the client to each node
	}{
		{0, []time.Duration{ms / 4, 1 * ms, 15 * ms}},
		{1, []time.Duration{1 * ms, ms / 4, 20 * ms}},
		{2, []time.Duration{15 * ms, 20 * ms, ms / 4}},
	} {
		var there, back, nodes []time.Duration
		for to := range g.clientHost() {
			there, back = append(there, g.oneWay(g.clientHost(), to, c.region)), append(back, g.oneWay(to, g.clientHost(), c.region))
			if to != c.region {
				nodes = append(nodes, g.oneWay(c.region, to, c.region))
			}
		}
		if !slices.Equal(there, c.want) || !slices.Equal(back, c.want) || !slices.Equal(nodes, slices.Delete(slices.Clone(c.want), c.region, c.region+1)) {
			t.Errorf("the client in region %d is %v from the nodes, and they %v from it; want %v", c.region+1, there, back, c.want)
		}
	}
	g = &network{delay: ms}
	if a, b := g.oneWay(0, 1, 0), g.oneWay(g.clientHost(), 2, 0); a != ms || b != ms {
		t.Errorf("without regions links are delayed by %v and %v, want %v", a, b, ms)
	}
}

// TestServersHaveHosts checks that each server runs on its own host, and that the recorded PID is
// the server's.
func TestServersHaveHosts(t *testing.T) {
	g, err := newNetwork(nodes, time.Millisecond, nil)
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
	g, err := newNetwork(nodes, 0, nil)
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
