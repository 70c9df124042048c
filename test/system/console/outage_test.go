package console

import (
	"errors"
	"regexp"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var toldAddress = regexp.MustCompile(`http://127\.0\.0\.1:\d+/`)

// launch starts a node, and returns the address of its console, which it tells long before it is ready.
func launch(t *testing.T, c *cluster.Cluster, n *cluster.Node) (address string) {
	before := len(toldAddress.FindAllString(n.Log(), -1))
	n.Launch(t)
	c.Eventually(t, "read the console's address", func() error {
		told := toldAddress.FindAllString(n.Log(), -1)
		if len(told) == before {
			return errors.New("it is not in the log")
		}
		address = told[before]
		return nil
	})
	return address
}

func TestWithoutLeaderOfTheCore(t *testing.T) {
	t.Parallel()
	b := openBrowser(t)
	c := cluster.New(t, 4)
	b.visit(launch(t, c, c.Nodes[0]))
	b.awaitText("#verdict", "Waiting", "3 of 4 nodes do not respond")
	b.awaitText("#nodes", c.Nodes[3].Address+" no response", c.Nodes[0].Address+" starting")
	b.screenshot("waiting")
	c.Restart(t)
	c.Nodes[0].WaitReady(t)
	c.MustCLI(t, "split", "middle")
	b.awaitText("#verdict", "Healthy") // on the page that has been open since before there was a cluster

	inside, outside := byCore(t, c)
	b.visit("http://" + outside.Admin)
	b.awaitText("#verdict", "Healthy")
	b.awaitText("#events", "split")

	inside[1].Kill(t)
	// A replica stores its commit index only with later entries (storage rule 45). This one needs the log of inside[0].
	c.MustCLI(t, "--timeout", "1m", "keyspace", "set", "default", "--retention", "20m")
	inside[2].Kill(t)
	b.awaitText("#verdict", "Unavailable: the core has no reachable leader; 2 of 4 nodes do not respond")
	for _, n := range []*cluster.Node{outside, inside[0]} { // a new process remembers no better days
		n.Kill(t)
		b.visit(launch(t, c, n))
		b.awaitText("#verdict", "Unavailable: the core has no reachable leader; 2 of 4 nodes do not respond")
		b.awaitText("#partitions", "the core no leader: 1 of 3 voters up", "default (hidden) to end", "This map is stale")
		b.awaitText("#events", "split")
	}
	b.screenshot("leaderless")
}

// byCore tells the three nodes with a replica of the core from the fourth.
func byCore(t *testing.T, c *cluster.Cluster) (inside []*cluster.Node, outside *cluster.Node) {
	registry, err := c.Client(t).Admin().Nodes(t.Context())
	for _, n := range c.Nodes {
		if slices.ContainsFunc(registry, func(info kv.NodeInfo) bool { return info.ID == n.ID && info.Core }) {
			inside = append(inside, n)
		} else {
			outside = n
		}
	}
	if len(inside) != 3 {
		t.Fatalf("the core is on %d nodes: %v", len(inside), err)
	}
	return inside, outside
}
