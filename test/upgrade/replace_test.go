package upgrade

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/cluster"
)

// TestReplaceReplicasOfTwoReleases moves replicas round a cluster of which one half runs a release, and loses a leader
// in the middle of some of the moves.
func TestReplaceReplicasOfTwoReleases(t *testing.T) { eachRelease(t, replaceReplicas) }

func replaceReplicas(t *testing.T, r release) {
	c := cluster.New(t, 4)
	released, l := startReleased(t, c, r, 2)
	admin, led := c.Client(t).Admin(), map[bool]int{}
	for round := range 8 {
		p := dataPartition(t, c)
		free := kv.NodeID(0)
		for _, n := range c.Nodes {
			if !slices.Contains(p.nodes, n.ID) {
				free = n.ID
			}
		}
		remove := p.nodes[round%len(p.nodes)]
		leader := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == p.leader })]
		led[leader.KVD == released.KVD]++
		done := make(chan error, 1)
		go func() { done <- admin.ChangeReplicas(t.Context(), p.id, free, remove) }()
		if round%4 == 3 {
			leader.Kill(t)
			<-done // whoever leads now goes on, or the core has it done
			leader.Restart(t)
		} else if err := <-done; err != nil && kv.KindOf(err) != kv.Unavailable && kv.KindOf(err) != kv.NotLeader {
			t.Fatalf("round %d: node %d instead of node %d: %v", round, free, remove, err)
		}
		c.WaitHealthy(t)
	}
	t.Logf("leaders of the release: %d, of this program: %d", led[true], led[false])
	l.end()
	c.Check(t)
}

// placed is where a partition is.
type placed struct {
	id     kv.PartitionID
	leader kv.NodeID
	nodes  []kv.NodeID
}

// dataPartition waits until the first partition with data has a leader and three voters, and nothing else.
func dataPartition(t *testing.T, c *cluster.Cluster) (found placed) {
	t.Helper()
	c.Eventually(t, "three voters", func() error {
		all, err := c.Partitions(t)
		for _, p := range all {
			if p.ID == kv.SystemPartition {
				continue
			}
			found = placed{id: p.ID, leader: p.Leader}
			for _, r := range p.Replicas {
				if r.Role == "voter" {
					found.nodes = append(found.nodes, r.Node)
				}
			}
			if len(found.nodes) != 3 || len(p.Replicas) != 3 || !slices.Contains(found.nodes, p.Leader) {
				return fmt.Errorf("%+v", p)
			}
			return nil
		}
		return fmt.Errorf("no partition: %w", err)
	})
	return found
}
