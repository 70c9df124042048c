package membership

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// three is a cluster that holds a value, and has ended.
func three(t *testing.T) *cluster.Cluster {
	t.Helper()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "before", "v")
	for _, n := range c.Nodes {
		n.Terminate(t)
	}
	for _, n := range c.Nodes {
		n.Wait(t)
	}
	return c
}

// move gives all nodes new addresses.
func move(t *testing.T, c *cluster.Cluster, addresses []string) {
	t.Helper()
	for i, n := range c.Nodes {
		n.Move(t, addresses[i])
	}
}

// settled wants the cluster whole, at its addresses, and each of its nodes known by the one it has.
func settled(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	c.Eventually(t, "all nodes ready", func() error {
		var all error
		for _, n := range c.Nodes {
			all = errors.Join(all, n.Serving(t.Context()))
		}
		return all
	})
	c.Eventually(t, "the registry has the new addresses", func() error {
		nodes := c.MustCLI(t, "nodes", "-o", "csv")
		for _, n := range c.Nodes {
			if !strings.Contains(nodes, fmt.Sprintf("%d,%s,", n.ID, n.Address)) {
				return fmt.Errorf("node %d is at %s, not as in\n%s", n.ID, n.Address, nodes)
			}
		}
		return nil
	})
	c.WaitHealthy(t)
	if got := c.MustCLI(t, "get", "before", "-o", "raw"); got != "v\n" {
		t.Errorf("the value is %q after the move", got)
	}
	c.MustCLI(t, "put", "after", "v")
	c.Check(t)
}

// TestAllAddressesNew: all nodes come back at addresses that none of them has heard of, and --join names them.
func TestAllAddressesNew(t *testing.T) {
	c := three(t)
	move(t, c, cluster.FreeAddresses(t, 3))
	c.Restart(t)
	settled(t, c)
}

// TestAddressesSwapped: each node comes back where another one was.
func TestAddressesSwapped(t *testing.T) {
	c := three(t)
	old := strings.Split(c.Target(), ",")
	move(t, c, append(old[1:], old[0]))
	c.Restart(t)
	settled(t, c)
}

// TestOneAloneAtANewAddress: a node is started alone at a new address, where it can tell nobody, and again there with the
// others. What it wrote down the first time must not keep it from registering.
func TestOneAloneAtANewAddress(t *testing.T) {
	testenv.Long(t)
	c := three(t)
	addresses := cluster.FreeAddresses(t, 3)
	first := c.Nodes[1]
	move(t, c, addresses)
	first.Restart(t)
	if err := first.Serving(t.Context()); err == nil || !strings.Contains(err.Error(), "core") {
		t.Errorf("a node without a majority says that it is ready, or does not say what it waits for: %v", err)
	}
	first.Stop(t)
	c.Restart(t)
	settled(t, c)
}

// TestOldJoinList: all nodes come back at new addresses, one after the other, and --join names the first of them and
// places where nobody is any more.
func TestOldJoinList(t *testing.T) {
	c := three(t)
	old := c.Target()
	move(t, c, cluster.FreeAddresses(t, 3))
	for _, n := range slices.Backward(c.Nodes) {
		n.Flags = []string{"--join", old + "," + c.Nodes[2].Address}
		n.Launch(t)
	}
	for _, n := range c.Nodes {
		n.WaitReady(t)
	}
	settled(t, c)
}
