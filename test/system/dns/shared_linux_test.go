package dns

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// One name stands for all nodes. At first each node finds only itself there, and later all of them.
func TestOneNameForAllNodes(t *testing.T) {
	dns := isolate(t)
	if dns == nil {
		return
	}
	c := cluster.New(t, 3)
	says := func(n *cluster.Node, text string) {
		t.Helper()
		c.Eventually(t, fmt.Sprintf("node %d says %q", n.Index, text), func() error {
			err := n.Serving(t.Context())
			if err == nil {
				t.Fatalf("node %d has founded a cluster", n.Index)
			}
			if !strings.Contains(err.Error(), text) {
				return err
			}
			return nil
		})
	}
	var ips []string
	for i, n := range c.Nodes {
		ips = append(ips, fmt.Sprint("127.0.0.", 11+i))
		n.Move(t, ips[i]+":7411") // the network is this test's own
		n.Admin = ips[i] + ":7412"
		n.Flags = []string{"--join", "all.kvd.test:7411", "--admin-listen", n.Admin}
		dns.Set("all.kvd.test", ips[i])
		n.Launch(t)
		says(n, "is not its own address")
	}
	dns.Set("all.kvd.test", ips...)
	for _, n := range c.Nodes {
		says(n, "leads to 3 empty nodes")
		says(n, "start exactly one node without --join")
	}

	last := c.Nodes[2]
	last.Kill(t)
	last.Flags, last.WithoutJoin = nil, true
	last.Restart(t)
	c.Eventually(t, "the others have joined", func() error {
		s, err := c.Status(t)
		if err == nil && s.Nodes.Live != 3 {
			return errors.New("fewer than three nodes are live")
		}
		return err
	})
}
