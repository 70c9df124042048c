package membership

import (
	"errors"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestReadyAgainWithoutADeadNode: a founder is gone for good, so that the core lacks a voter for ever. The others lose
// the core for a while all the same, and are ready once they have it back.
func TestReadyAgainWithoutADeadNode(t *testing.T) {
	testenv.Long(t)
	c := cluster.Start(t, 5)
	c.WaitHealthy(t)
	ready := func(nodes []*cluster.Node, want bool) {
		t.Helper()
		c.Eventually(t, "readiness", func() error {
			var all error
			for _, n := range nodes {
				switch err := n.Serving(t.Context()); {
				case want:
					all = errors.Join(all, err)
				case err == nil:
					return errors.New("a node without the core is ready")
				}
			}
			return all
		})
	}
	ready(c.Nodes, true)
	c.Nodes[4].Kill(t)
	c.Nodes[0].Pause(t)
	c.Nodes[1].Pause(t)
	ready(c.Nodes[2:4], false)
	c.Nodes[0].Continue(t)
	c.Nodes[1].Continue(t)
	ready(c.Nodes[:4], true)
}
