package membership

import (
	"errors"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestFounderIsNotNeededForEver: one node founds a cluster, two more join. The core and the data grow
// to three voters by themselves, and the death of the founder stops nothing.
func TestFounderIsNotNeededForEver(t *testing.T) {
	testenv.Long(t)
	c := cluster.New(t, 3)
	founder := c.Nodes[0]
	founder.Flags = []string{"--join", founder.Address}
	founder.Restart(t)
	c.Eventually(t, "a cluster of one", func() error { return second(c.Status(t)) })
	c.MustCLI(t, "put", "before", "v")
	for _, n := range c.Nodes[1:] {
		n.Flags = []string{"--join", founder.Address + "," + n.Address}
		n.Restart(t)
	}
	c.Eventually(t, "three voters of every partition, the core among them", func() error {
		all, err := c.Partitions(t)
		for _, p := range all {
			voters := 0
			for _, r := range p.Replicas {
				if r.Role == "voter" {
					voters++
				}
			}
			if voters != 3 {
				return fmt.Errorf("partition %d has %d voters", p.ID, voters)
			}
		}
		return err
	})
	c.WaitHealthy(t)
	founder.Kill(t)
	c.Eventually(t, "another leader of the core", func() error {
		s, err := c.Status(t)
		if err == nil && (s.CoreLeader == 0 || s.CoreLeader == founder.ID) {
			err = fmt.Errorf("node %d leads the core", s.CoreLeader)
		}
		return err
	})
	c.MustCLI(t, "put", "after", "v")
	c.MustCLI(t, "keyspace", "create", "later")
	if got := c.MustCLI(t, "scan", "-o", "raw", "--keys-only"); got != "after\nbefore\n" {
		t.Errorf("the keys are %q", got)
	}
	founder.Restart(t)
	c.WaitHealthy(t)
	c.Check(t)
}

// TestTwoNodesKeepTwoCopies recovers the second node's directory, after the founder's is lost.
func TestTwoNodesKeepTwoCopies(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 2)
	founder, added := c.Nodes[0], c.Nodes[1]
	founder.Flags = []string{"--join", founder.Address}
	founder.Restart(t)
	eventuallyPrints(t, c, "", "put", "before", "v")
	added.Restart(t)
	eventuallyPrints(t, c, "both must run", "status")
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "after", "v")
	status, err := c.Status(t)
	noError(t, err)
	c.KillAll(t)
	kvdRecover(t, c, 0, "", "--data", added.Data, "--confirm", status.ClusterID)
	added.Restart(t)
	eventuallyPrints(t, c, "after\nbefore\n", "scan", "-o", "raw", "--keys-only")
}

func second[T any](_ T, err error) error { return err }

// TestCoreMovesToAStranger: while a node is down another one joins, and comes to lead the core. The first one has never heard
// of that address, and is reached all the same, whether it has a replica of the core or not (L80).
func TestCoreMovesToAStranger(t *testing.T) {
	testenv.Long(t)
	for name, away := range map[string]int{"member": 2, "outside": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cluster.New(t, 5)
			all, stranger := c.Nodes, c.Nodes[4]
			defer func() { c.Nodes = all }() // to be ended
			c.Nodes = all[:3]
			c.Restart(t)
			all[3].Restart(t)
			c.Nodes = all[:4]
			c.WaitHealthy(t)
			all[away].Stop(t)
			stranger.Restart(t)
			c.Eventually(t, "the core at the new node", func() error {
				c.CLI(t, "move-replica", "1", all[0].Address, stranger.Address) // the next one tells whether it is done
				if r := c.CLI(t, "move-leader", "1", fmt.Sprint(stranger.ID)); r.Code != 0 {
					return errors.New(r.String())
				}
				return nil
			})
			all[away].Launch(t) // its --join does not name the stranger
			c.Nodes = all
			all[away].WaitReady(t)
			c.Eventually(t, "the node serves", func() error { return all[away].Serving(t.Context()) })
			c.WaitHealthy(t)
		})
	}
}
