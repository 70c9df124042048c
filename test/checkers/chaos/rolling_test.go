package chaos

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestRollingRestart: node after node is restarted, the next as soon as /readyz of the last one says yes. At that moment
// every partition has all its replicas again.
func TestRollingRestart(t *testing.T) {
	c, l := start(t)
	roll(t, c, l, nil)
}

// TestRollingRestartWithANewDisk: the same, and one node comes back with an empty disk, which takes its time to fill.
func TestRollingRestartWithANewDisk(t *testing.T) {
	c, l := start(t, "--snapshot-bytes-per-second", "2MiB")
	roll(t, c, l, c.Nodes[1])
}

func roll(t *testing.T, c *cluster.Cluster, l *Load, wiped *cluster.Node) {
	t.Helper()
	c.WaitHealthy(t)
	g := &gap{}
	for i := range l.clients {
		l.run(func() { g.watch(l, i) })
	}
	for _, n := range c.Nodes {
		before := commits(t, l)
		if code := n.Stop(t); code != 0 {
			t.Errorf("node %d ended with exit code %d after SIGTERM:\n%s", n.ID, code, n.LogTail())
		}
		if n == wiped {
			n.Wipe(t)
		}
		begun, waits := time.Now(), ""
		n.Restart(t)
		c.Eventually(t, "the node is ready", func() error {
			err := n.Serving(t.Context())
			if err != nil && err.Error() != waits {
				waits = err.Error()
				t.Logf("node %d after %s: %s", n.ID, time.Since(begun).Round(time.Millisecond), waits)
			}
			return err
		})
		t.Logf("node %d is ready after %s; the longest time without a write was %s", n.ID, time.Since(begun).Round(time.Millisecond), g.longest())
		complete(t, c, l, before)
	}
	l.Await(some)
	l.Verify()
	t.Logf("the longest time that a writer waited: %s", g.longest())
}

// gap is the longest time between two writes of one writer.
type gap struct {
	mu  sync.Mutex
	max time.Duration
}

func (g *gap) longest() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.max.Round(time.Millisecond)
}

// watch writes the same key again and again.
func (g *gap) watch(l *Load, i int) {
	key, last := fmt.Appendf(nil, "gap-%d", i), time.Now()
	for !l.stopped() {
		ctx, cancel := l.call()
		_, err := l.client(i).Put(ctx, key, key)
		cancel()
		if err == nil {
			g.mu.Lock()
			g.max = max(g.max, time.Since(last))
			g.mu.Unlock()
			last = time.Now()
		}
		l.rest(err)
	}
}

// commits is how far each partition is committed, as its leader says.
func commits(t *testing.T, l *Load) map[kv.PartitionID]kv.LogIndex {
	t.Helper()
	all := map[kv.PartitionID]kv.LogIndex{}
	for _, n := range l.cluster.Nodes {
		for p, r := range replicas(t, l, n.ID) {
			all[p] = max(all[p], r.Commit)
		}
	}
	return all
}

func replicas(t *testing.T, l *Load, node kv.NodeID) map[kv.PartitionID]kv.ReplicaStatus {
	t.Helper()
	all := map[kv.PartitionID]kv.ReplicaStatus{}
	l.cluster.Eventually(t, fmt.Sprintf("ask node %d for its replicas", node), func() error {
		ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
		defer cancel()
		s, err := l.clients[0].Admin().NodeStatus(ctx, node)
		if err != nil {
			return err
		}
		for _, r := range s.Replicas {
			all[r.Partition] = r
		}
		return nil
	})
	return all
}

// complete wants a voter of every partition on every node, and in it all that was committed before.
func complete(t *testing.T, c *cluster.Cluster, l *Load, before map[kv.PartitionID]kv.LogIndex) {
	t.Helper()
	for _, n := range c.Nodes {
		has := replicas(t, l, n.ID)
		for p, index := range before {
			if r := has[p]; r.Applied < index || r.Role == "learner" {
				t.Errorf("the next node would be stopped while partition %d is incomplete on node %d: it is a %q and has applied %d of %d", p, n.ID, r.Role, r.Applied, index)
			}
		}
	}
}
