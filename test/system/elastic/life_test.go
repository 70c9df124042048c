package elastic

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// longVariable asks for the long form: it begins with the first release, and has more and larger partitions.
const longVariable = "KVD_ELASTIC"

// life is one cluster from its first start on.
type life struct {
	*cluster.Cluster
	t              *testing.T
	client         *client.Client
	spare          []*cluster.Node // not started yet
	partitions     int             // to be reached
	partitionBytes int
}

// TestLife: a cluster grows from three nodes to five, splits, loses a node for good, gives up another and is restarted node by node.
// Transactions and a watch go on all the time, and see nothing but retries.
func TestLife(t *testing.T) {
	long := os.Getenv(longVariable) != ""
	l := &life{Cluster: cluster.New(t, 5), t: t, partitions: 12, partitionBytes: 128 << 10}
	load := &traffic{t: t, cluster: l.Cluster, least: time.Second}
	if long {
		l.partitions, l.partitionBytes, load.least = 64, 1<<20, 5*time.Second
	}
	l.Nodes, l.spare = slices.Clone(l.Nodes[:3]), l.Nodes[3:]
	for _, n := range l.Nodes {
		if l.configure(n); long {
			n.KVD, n.Flags = cluster.BuildReleased(t, cluster.SixthRelease).KVD, nil
		}
	}
	l.Restart(t)
	l.WaitHealthy(t)
	l.client = l.Client(t)
	defer load.report()
	if long {
		load.phase("upgrade one by one", l.restartOneByOne)
	}
	load.phase("three nodes", func() { l.MustCLI(t, "split", "account00050", "list/") })
	m := startMirror(t, l.client)
	load.phase("grow to five", l.grow)
	load.phase(fmt.Sprintf("load to %d partitions", l.partitions), l.fill)
	load.phase("lose a node for good", func() { l.lose(l.BusiestLeader(t)) })
	load.phase("take a node out", func() { l.takeOut(l.BusiestLeader(t)) })
	load.phase("restart one by one", l.restartOneByOne)
	load.phase("three nodes again", func() { l.Check(t) })
	m.compare()
	l.succeed("status", "--strict")
	events := l.MustCLI(t, "events")
	for _, kind := range []string{"split", "move-replica", "node-removed"} {
		if !strings.Contains(events, `"kind":"`+kind) {
			t.Errorf("no event tells of a %s:\n%s", kind, events)
		}
	}
}

// configure has a node run this tree's program from its next start on.
func (l *life) configure(n *cluster.Node) {
	n.KVD, n.Flags = "", []string{"--partition-size", fmt.Sprint(l.partitionBytes)}
}

// succeed runs a command until it does.
func (l *life) succeed(args ...string) {
	l.Eventually(l.t, args[0], func() error {
		if r := l.CLI(l.t, args...); r.Code != 0 {
			return fmt.Errorf("%s", r)
		}
		return nil
	})
}

func (l *life) restartOneByOne() {
	for _, n := range l.Nodes {
		if code := n.Stop(l.t); code != 0 {
			l.t.Fatalf("node %d ended with exit code %d", n.ID, code)
		}
		l.configure(n)
		n.Restart(l.t)
		l.Eventually(l.t, "a ready node", func() error { return n.Serving(l.t.Context()) })
	}
}

func (l *life) grow() {
	for _, n := range l.spare {
		l.configure(n)
		l.Nodes = append(l.Nodes, n)
	}
	l.Restart(l.t)
	l.WaitHealthy(l.t)
}

// fill writes between the accounts, so that the cuts go through running transactions. Then each node must get half of its share.
func (l *life) fill() {
	const valueBytes, commitsEach = 1 << 10, 8
	for i := range l.partitions * commitsEach {
		_, err := l.client.Update(l.t.Context(), func(_ context.Context, tx *client.Tx) error {
			for j := range l.partitionBytes / commitsEach / valueBytes {
				value := make([]byte, valueBytes)
				_, _ = rand.Read(value) // it never fails
				tx.Put(fmt.Appendf(nil, "account%05d/%d/%d", i%accounts, i, j), value)
			}
			return nil
		})
		if err != nil {
			l.t.Fatal(err)
		}
	}
	l.Eventually(l.t, "splits", func() error {
		all, err := l.client.Admin().Partitions(l.t.Context())
		if err == nil && len(all) < l.partitions {
			err = fmt.Errorf("there are %d partitions", len(all))
		}
		return err
	})
	l.Eventually(l.t, "replicas on all nodes", func() error {
		s, err := l.client.Admin().Status(l.t.Context())
		share := 3 * l.partitions / len(l.Nodes)
		if err == nil && slices.ContainsFunc(s.Nodes, func(n kv.NodeReport) bool { return n.Replicas < share/2 }) {
			err = fmt.Errorf("%+v", s.Nodes)
		}
		return err
	})
}

// lose kills a node. When it comes back after all, it is told that it may not.
func (l *life) lose(n *cluster.Node) {
	n.Kill(l.t)
	l.MustCLI(l.t, "decommission", fmt.Sprint(n.ID), "--lost", "--yes")
	n.Launch(l.t)
	const denied = 7
	l.ends(n, denied)
}

func (l *life) takeOut(n *cluster.Node) {
	l.MustCLI(l.t, "decommission", n.Address)
	l.ends(n, 0)
}

// ends wants a removed node to end by itself, and no partition to name it.
func (l *life) ends(n *cluster.Node, want int) {
	if code := n.Wait(l.t); code != want || !strings.Contains(n.LogTail(), "permanently removed from its cluster") {
		l.t.Errorf("removed node %d ended with exit code %d:\n%s", n.ID, code, n.LogTail())
	}
	l.Nodes = slices.DeleteFunc(l.Nodes, func(x *cluster.Node) bool { return x == n })
	if all := l.MustCLI(l.t, "partitions"); strings.Contains(all, fmt.Sprintf(`{"node":%d,`, n.ID)) {
		l.t.Errorf("removed node %d has replicas:\n%s", n.ID, all)
	}
	l.WaitHealthy(l.t)
}
