package membership

import (
	"os"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestLostNodeReturnsLater expects a lost node to exit, although the survivor does not state its cluster.
func TestLostNodeReturnsLater(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, then := range map[string]func(*testing.T, *cluster.Cluster){
		"without the plan": func(t *testing.T, c *cluster.Cluster) { noError(t, os.Remove(c.Nodes[0].File("recovered.plan"))) },
		"after a second recovery": func(t *testing.T, c *cluster.Cluster) {
			left, added := c.Nodes[0], cluster.New(t, 2)
			left.Restart(t)
			for _, n := range added.Nodes {
				n.Flags = []string{"--join", left.Address}
				n.Restart(t)
			}
			c.WaitHealthy(t)
			status, err := c.Status(t)
			noError(t, err)
			added.KillAll(t)
			left.Kill(t)
			kvdRecover(t, c, 0, "is recovered", "--data", left.Data, "--confirm", status.ClusterID)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cluster.Start(t, 3)
			c.WaitHealthy(t)
			status, err := c.Status(t)
			noError(t, err)
			c.KillAll(t)
			kvdRecover(t, c, 0, "is recovered", "--data", c.Nodes[0].Data, "--confirm", status.ClusterID)
			then(t, c)
			c.Nodes[0].Restart(t)
			refusedStart(t, c.Nodes[1], foreignMessage)
		})
	}
}
