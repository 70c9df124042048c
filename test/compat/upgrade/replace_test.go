package upgrade

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestReplaceReplicasOfTwoReleases moves replicas in a cluster of which one half runs a release. A
// leader of either half must complete three moves, including that of its own replica. The leader is
// then killed during a fourth move, and the cluster must recover.
func TestReplaceReplicasOfTwoReleases(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 4)
	_, l := startReleased(t, c, previous, 2)
	admin := c.Client(t).Admin()
	for half, name := range []string{previous.name(), "this tree"} {
		for offset := range 3 {
			c.Eventually(t, fmt.Sprintf("move %d under a leader of %s", offset, name), func() error {
				return tryMove(t, c, admin, c.Nodes[2*half:][:2], offset)
			})
			c.WaitHealthy(t)
		}
		p := dataPartition(t, c)
		leader, free, remove := nodeOf(c, p.leader), p.free(c), p.nodes[half]
		done := make(chan error, 1)
		go func() { done <- admin.ChangeReplicas(t.Context(), p.id, free, remove) }()
		leader.Kill(t)
		t.Logf("the interrupted move of %+v from node %d to node %d: %v", p, remove, free, <-done)
		leader.Restart(t)
		c.WaitHealthy(t)
	}
	l.end()
	c.Check(t)
}

// tryMove has one of the given nodes lead the partition, and move the replica that is offset places
// after its own. It returns nil only once it has seen the new replica set. An election or the planner
// can spoil an attempt, so the caller repeats it.
func tryMove(t *testing.T, c *cluster.Cluster, admin *client.Admin, leaders []*cluster.Node, offset int) error {
	p := dataPartition(t, c)
	mayLead := func(id kv.NodeID) bool { return slices.Contains(leaders, nodeOf(c, id)) }
	if !mayLead(p.leader) {
		to := p.nodes[slices.IndexFunc(p.nodes, mayLead)]
		return fmt.Errorf("node %d leads: %v", p.leader, c.CLI(t, "move-leader", fmt.Sprint(p.id), fmt.Sprint(to)))
	}
	add, remove := p.free(c), p.nodes[(slices.Index(p.nodes, p.leader)+offset)%len(p.nodes)]
	err := admin.ChangeReplicas(t.Context(), p.id, add, remove)
	t.Logf("the move of %+v from node %d to node %d: %v", p, remove, add, err)
	if err != nil {
		if kind := kv.KindOf(err); kind != kv.Unavailable && kind != kv.NotLeader {
			t.Fatalf("the move failed permanently: %v", err)
		}
		return err
	}
	const reportWait = 5 * time.Second // the core lists the replicas only after the leader's report
	for end := time.Now().Add(reportWait); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if dataPartition(t, c).free(c) == remove {
			return nil
		}
	}
	return fmt.Errorf("the move was acknowledged, but node %d still has its replica", remove)
}

// TestLeaderLeavesBesideADeadVoter replaces the replica of a leader while the first other voter is
// down. The leader must hand over to the live voter.
func TestLeaderLeavesBesideADeadVoter(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 4)
	for _, n := range c.Nodes[:2] {
		n.KVD = cluster.BuildReleased(t, previous.commit).KVD
	}
	c.Restart(t)
	c.WaitHealthy(t)
	p, admin := dataPartition(t, c), c.Client(t).Admin()
	leader := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return slices.Contains(p.nodes, n.ID) })]
	dead := nodeOf(c, p.nodes[slices.IndexFunc(p.nodes, func(id kv.NodeID) bool { return id != leader.ID })])
	dead.Kill(t)
	lead(t, c, leader, "default")
	c.Eventually(t, "replace the leader's replica", func() error { return admin.ChangeReplicas(t.Context(), p.id, p.free(c), leader.ID) })
	c.MustCLI(t, "put", "key", "value")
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

// TestReleasedLeaderOutsideTheCore has a new client write to a partition whose leader runs a release
// and has no replica of the core.
func TestReleasedLeaderOutsideTheCore(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 4)
	for _, n := range c.Nodes {
		n.KVD = cluster.BuildReleased(t, previous.commit).KVD
	}
	c.Restart(t)
	c.WaitHealthy(t)
	admin, outsider := c.Client(t).Admin(), nodeOf(c, 4) // the first three founders hold the core
	c.Eventually(t, "give the node a replica", func() error {
		p := dataPartition(t, c)
		if slices.Contains(p.nodes, outsider.ID) {
			return nil
		}
		follower := p.nodes[slices.IndexFunc(p.nodes, func(id kv.NodeID) bool { return id != p.leader })]
		return fmt.Errorf("the move from node %d: %v", follower, admin.ChangeReplicas(t.Context(), p.id, outsider.ID, follower))
	})
	lead(t, c, outsider, "default")
	c.MustCLI(t, "put", "key", "value")
}
