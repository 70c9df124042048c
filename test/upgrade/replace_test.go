package upgrade

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/cluster"
)

// TestReplaceReplicasOfTwoReleases moves replicas round a cluster of which one half runs a release, and loses a leader
// in the middle of some of the moves.
func TestReplaceReplicasOfTwoReleases(t *testing.T) { eachRelease(t, replaceReplicas) }

func replaceReplicas(t *testing.T, r release) {
	c := cluster.New(t, 4)
	released, l := startReleased(t, c, r, 2)
	admin, led, moves := c.Client(t).Admin(), map[bool]int{}, 0
	for round := range 8 {
		p := dataPartition(t, c)
		free := p.free(c)
		remove := p.nodes[round%len(p.nodes)]
		leader, kill := nodeOf(c, p.leader), round%4 == 3
		if kill && r == first {
			remove = p.leader // never its successor: see TestLeaderLeavesBesideADeadVoter
		}
		led[leader.KVD == released.KVD]++
		done := make(chan error, 1)
		go func() {
			err := admin.ChangeReplicas(t.Context(), p.id, free, remove)
			t.Logf("round %d: %+v gets node %d instead of node %d: %v", round, p, free, remove, err)
			done <- err
		}()
		if kill {
			leader.Kill(t)
			<-done // whoever leads now goes on, or the core has it done
			leader.Restart(t)
		} else if err := <-done; err == nil {
			moves++
		} else if kv.KindOf(err) != kv.Unavailable && kv.KindOf(err) != kv.NotLeader {
			t.Fatalf("round %d: node %d instead of node %d: %v", round, free, remove, err)
		}
		c.WaitHealthy(t)
	}
	t.Logf("leaders of the release: %d, of this program: %d", led[true], led[false])
	if moves == 0 {
		t.Error("no move succeeded")
	}
	l.end()
	c.Check(t)
}

// TestLeaderLeavesBesideADeadVoter replaces the replica of a leader while the first other voter is
// down. The leader must hand over to the live voter. A leader of dce36af keeps choosing the dead one,
// so that release must finish only after the node has returned.
func TestLeaderLeavesBesideADeadVoter(t *testing.T) {
	eachRelease(t, func(t *testing.T, r release) {
		c := cluster.New(t, 4)
		for _, n := range c.Nodes[:2] {
			n.KVD = cluster.BuildReleased(t, r.commit).KVD
		}
		c.Restart(t)
		c.WaitHealthy(t)
		p, admin := dataPartition(t, c), c.Client(t).Admin()
		leader := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return slices.Contains(p.nodes, n.ID) })]
		dead := nodeOf(c, p.nodes[slices.IndexFunc(p.nodes, func(id kv.NodeID) bool { return id != leader.ID })])
		dead.Kill(t)
		lead(t, c, leader, "default")
		if r == first {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // no result depends on it
			defer cancel()
			t.Logf("while the voter is down: %v", admin.ChangeReplicas(ctx, p.id, p.free(c), leader.ID))
			dead.Restart(t)
		}
		c.Eventually(t, "replace the leader's replica", func() error { return admin.ChangeReplicas(t.Context(), p.id, p.free(c), leader.ID) })
		c.MustCLI(t, "put", "key", "value")
	})
}

func nodeOf(c *cluster.Cluster, id kv.NodeID) *cluster.Node {
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == id })]
}

// placed is where a partition is.
type placed struct {
	id     kv.PartitionID
	leader kv.NodeID
	nodes  []kv.NodeID
}

// free returns a node without a replica of the partition.
func (p placed) free(c *cluster.Cluster) kv.NodeID {
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return !slices.Contains(p.nodes, n.ID) })].ID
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
