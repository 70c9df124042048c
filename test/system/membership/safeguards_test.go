package membership

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const (
	keptMessage    = "stays stopped so that they are kept"
	lostWriteAlarm = "acknowledged writes may be lost"
	foreignMessage = "belongs to cluster"
)

// exitsDenied waits until a running node exits by itself.
func exitsDenied(t *testing.T, n *cluster.Node, says string) {
	t.Helper()
	if code := n.Wait(t); code != 7 || !strings.Contains(n.LogTail(), says) {
		t.Fatalf("expected code 7 and %q, got %d:\n%s", says, code, n.LogTail())
	}
}

// startWithoutPeers starts a node with only itself to join.
func startWithoutPeers(t *testing.T, n *cluster.Node) {
	n.Flags = []string{"--join", n.Address}
	n.Restart(t)
	n.Flags = nil
}

// grown returns a cluster that has grown from its first node, which is stopped. rollBack restores that
// node's directory from the time when it was alone. The nodes run the given binary, if any.
func grown(t *testing.T) (c *cluster.Cluster, rollBack func()) {
	c = cluster.New(t, 3)
	first := c.Nodes[0]
	startWithoutPeers(t, first)
	eventuallyPrints(t, c, "", "put", "k", "old")
	first.Stop(t)
	rollBack = copyData(t, first)
	c.Restart(t)
	for _, n := range c.Nodes {
		eventuallyServed(t, n)
	}
	c.WaitHealthy(t)
	first.Stop(t)
	eventuallyPrints(t, c, "", "put", "k", "new")
	return c, rollBack
}

// TestCopyThatServedAlone starts such a copy before and after the intact nodes. They must keep serving,
// and the copy must keep its own write.
func TestCopyThatServedAlone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c, rollBack := grown(t)
	old, intact := c.Nodes[0], c.Nodes[1:]
	status, err := c.Status(t)
	noError(t, err)
	for _, n := range intact {
		n.Stop(t)
	}
	rollBack()
	old.Restart(t)
	eventuallyPrints(t, c, "", "put", "k", "own")
	old.Kill(t)
	unmarked := copyData(t, old)

	startWithoutPeers(t, old)
	c.Restart(t)
	exitsDenied(t, old, keptMessage)
	eventuallyPrints(t, c, "new", "get", "k")
	eventuallyPrints(t, c, lostWriteAlarm, "status")

	unmarked()
	refusedStart(t, old, keptMessage)
	eventuallyPrints(t, c, "", "put", "k", "newer")
	for _, n := range intact {
		n.Stop(t)
	}
	kvdRecover(t, c, 0, "", "--data", old.Data, "--confirm", status.ClusterID)
	old.Restart(t)
	eventuallyPrints(t, c, "own", "get", "k")
}

// TestCopyThatHasGrown lets the copy give the IDs of intact nodes to new ones. Each intact node meets
// that cluster alone, and must neither exit nor give up its replicas.
func TestCopyThatHasGrown(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, added := range []int{1, 2} {
		t.Run(fmt.Sprint("by ", added), func(t *testing.T) {
			t.Parallel()
			c, rollBack := grown(t)
			old, intact, other := c.Nodes[0], c.Nodes[1:], cluster.New(t, added)
			for _, n := range intact {
				n.Stop(t)
			}
			rollBack()
			startWithoutPeers(t, old)
			for _, n := range other.Nodes {
				n.Flags = []string{"--join", old.Address}
				n.Restart(t)
				eventuallyServed(t, n)
			}
			for _, n := range intact { // the copy boots first
				launchUntilUnlinked(t, n)
				n.Stop(t)
			}
			old.Stop(t)
			first := slices.IndexFunc(intact, func(n *cluster.Node) bool { return n.ID == other.Nodes[0].ID })
			launchUntilUnlinked(t, intact[first])
			startWithoutPeers(t, old)
			eventuallyPrints(t, c, "a copy of this cluster", "--target", old.Address, "status")
			intact[1-first].Restart(t)
			for _, n := range intact {
				eventuallyPrints(t, c, "new", "--target", n.Address, "get", "k")
				eventuallyPrints(t, c, lostWriteAlarm, "--target", n.Address, "status")
			}
			other.KillAll(t) // the copy's side may also have stopped by itself
			old.Kill(t)
		})
	}
}

// launchUntilUnlinked starts a node that has no quorum, and waits until it has dialed its peers.
func launchUntilUnlinked(t *testing.T, n *cluster.Node) {
	t.Helper()
	logged := len(n.Log())
	n.Launch(t)
	n.Eventually(t, "the node runs", func() error {
		if log := n.Log()[logged:]; !strings.Contains(log, "no link to node") {
			return fmt.Errorf("it has logged %q", log)
		}
		return nil
	})
}

// TestCopyFromWhenAlone covers a copy that has not run since. It must never serve its own data, even
// after the cluster has removed its node.
func TestCopyFromWhenAlone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c, rollBack := grown(t)
	old := c.Nodes[0]
	rollBack()
	refusedStart(t, old, "is a copy of it")
	old.Restart(t) // its incarnation is now higher than the one that its peers know
	if r := c.CLI(t, "--target", old.Address, "get", "k"); strings.Contains(r.Stdout, "old") {
		t.Fatalf("the copy serves: %v", r)
	}
	eventuallyServed(t, old)
	c.WaitHealthy(t)
	c.Check(t)

	old.Stop(t)
	eventuallyPrints(t, c, "", "put", "k", "newer")
	c.Eventually(t, "the removal", func() error { // the command then waits in vain for a repair
		if r := c.CLI(t, "--timeout", "2s", "decommission", fmt.Sprint(old.ID), "--lost", "--yes"); !strings.Contains(r.Stderr, "is removed") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	rollBack()
	refusedStart(t, old, "permanently removed")
}

// TestCopyOnAnotherMachine boots an old copy of the first node at the third one's address.
func TestCopyOnAnotherMachine(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	intact, other, dir := c.Nodes[0], c.Nodes[2], t.TempDir()
	intact.Stop(t)
	noError(t, os.CopyFS(dir, os.DirFS(intact.Data)))
	restartWitnessed(t, c, intact, "new")
	c.KillAll(t)
	other.Data = dir
	launchUntilUnlinked(t, other)
	intact.Launch(t)
	exitsDenied(t, other, "is a copy of it")
	c.Nodes[1].Restart(t)
	eventuallyPrints(t, c, "new", "get", "k")
}

// TestForeignNode lets a node of another cluster take a member's address, and boot first.
func TestForeignNode(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "k", "ours")
	c.KillAll(t)
	stray, own := c.Nodes[2], c.Nodes[2].Data
	stray.Data += ".foreign"
	startWithoutPeers(t, stray)
	stray.Stop(t)

	stray.Restart(t)
	c.Nodes[0].Launch(t)
	eventuallyLogs(t, c.Nodes[0], "ignoring a node of another cluster")
	c.Nodes[1].Restart(t)
	exitsDenied(t, stray, foreignMessage)
	refusedStart(t, stray, foreignMessage)
	eventuallyPrints(t, c, "ours", "get", "k")
	eventuallyPrints(t, c, "the data directory at "+stray.Address+" "+foreignMessage, "status")

	stray.Data = own
	stray.Restart(t)
	c.WaitHealthy(t)
}

// TestLostNodeBootsBeforeTheRecoveredOne also lets the whole lost majority boot first.
func TestLostNodeBootsBeforeTheRecoveredOne(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	status, err := c.Status(t)
	noError(t, err)
	left, lost := c.Nodes[0], c.Nodes[1:]
	left.Stop(t)
	lost[0].Stop(t)
	lost[1].Kill(t)
	kvdRecover(t, c, 0, "", "--data", left.Data, "--confirm", status.ClusterID)

	lost[0].Launch(t)
	lost[1].Restart(t)
	left.Restart(t)
	for _, n := range []*cluster.Node{left, lost[0]} {
		eventuallyPrints(t, c, foreignMessage, "--target", n.Address, "status")
	}
	lost[1].Kill(t)
	exitsDenied(t, lost[0], foreignMessage)
	eventuallyPrints(t, c, "", "put", "k", "recovered")
}

// TestCopyFromBeforeTheRecovery boots the survivor on the copy that the manual tells operators to make.
// The nodes that joined after the recovery know its nonce, but must not take its cluster for the newer one.
func TestCopyFromBeforeTheRecovery(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	status, err := c.Status(t)
	noError(t, err)
	c.KillAll(t)
	left, added := c.Nodes[0], c.Nodes[1:]
	rollBack := copyData(t, left)
	kvdRecover(t, c, 0, "", "--data", left.Data, "--confirm", status.ClusterID)
	for _, n := range added {
		n.Wipe(t)
	}
	c.Restart(t)
	c.Eventually(t, "the repair", func() error {
		all, err := c.Partitions(t)
		if slices.ContainsFunc(all, func(p cluster.Partition) bool { return len(p.Replicas) < 3 }) {
			return fmt.Errorf("the partitions are %v", all)
		}
		return err
	})
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "k", "recovered")
	c.KillAll(t)

	rollBack()
	launchUntilUnlinked(t, left)
	launchUntilUnlinked(t, added[0])
	added[1].Restart(t)
	exitsDenied(t, left, foreignMessage)
	eventuallyPrints(t, c, "recovered", "get", "k")
}
