package membership

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	witnesses "github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// copyData copies the directory of a stopped node, and returns a function that restores the copy.
func copyData(t *testing.T, n *cluster.Node) (restore func()) {
	dir := t.TempDir()
	noError(t, os.CopyFS(dir, os.DirFS(n.Data)))
	return func() {
		n.Wipe(t)
		noError(t, os.CopyFS(n.Data, os.DirFS(dir)))
	}
}

// eventuallyPrints waits until a kvcli command succeeds or fails with the given text in its output.
func eventuallyPrints(t *testing.T, c *cluster.Cluster, text string, args ...string) {
	t.Helper()
	c.Eventually(t, fmt.Sprint(args), func() error {
		if r := c.CLI(t, args...); !strings.Contains(r.Stdout, text) || text == "" && r.Code != 0 {
			return errors.New(r.String())
		}
		return nil
	})
}

func eventuallyLogs(t *testing.T, n *cluster.Node, text string) {
	t.Helper()
	n.Eventually(t, text, func() error {
		if !strings.Contains(n.Log(), text) {
			return errors.New("not logged")
		}
		return nil
	})
}

// eventuallyServed waits until a node has recorded that its current run takes part in the cluster.
func eventuallyServed(t *testing.T, n *cluster.Node) {
	t.Helper()
	n.Eventually(t, "the run has served", func() error {
		b, _ := os.ReadFile(n.File("witness"))
		if s, err := witnesses.Decode(b); !s.Own.Current().Served {
			return fmt.Errorf("not yet (%v)", err)
		}
		return n.Serving(t.Context())
	})
}

// restartWitnessed restarts a node, and stops it again once its peers know that it has written more.
// Its third run presents the records of its second one.
func restartWitnessed(t *testing.T, c *cluster.Cluster, n *cluster.Node, value string) {
	for range 2 {
		n.Restart(t)
		eventuallyPrints(t, c, "", "put", "k", value)
		eventuallyServed(t, n)
		n.Stop(t)
	}
}

// TestRolledBackMajority rolls back two of three nodes. They must give up their replicas, and the
// cluster must work again with one intact directory put back.
func TestRolledBackMajority(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	behind, others := c.Nodes[0], c.Nodes[1:]
	var rollBack []func()
	for _, n := range others {
		n.Stop(t)
		rollBack = append(rollBack, copyData(t, n))
		restartWitnessed(t, c, n, "old")
		n.Restart(t)
	}
	behind.Stop(t)
	eventuallyPrints(t, c, "", "put", "k", "new")
	others[0].Kill(t)
	others[1].Kill(t)
	putBack := copyData(t, others[0])
	behind.Launch(t)
	for i, n := range others {
		rollBack[i]()
		n.Launch(t)
		eventuallyLogs(t, n, "as after a rollback to an old copy")
	}
	if r := c.CLI(t, "--timeout", "2s", "get", "k"); r.Code == 0 {
		t.Fatalf("old copies form a majority: %v", r)
	}
	if _, err := os.Stat(others[1].File("joining")); err != nil {
		t.Errorf("a node without replicas does not count as new: %v", err)
	}
	eventuallyPrints(t, c, "damaged or outdated on nodes", "status")
	others[0].Kill(t)
	putBack()
	others[0].Restart(t)
	eventuallyPrints(t, c, "new", "get", "k")
	c.WaitHealthy(t)
	c.Check(t)
}

// TestForkedCluster lets an old copy form a majority with a node that has not witnessed its loss.
// The third node must raise the alarm, and its write must be recoverable.
func TestForkedCluster(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	status, err := c.Status(t)
	noError(t, err)
	intact, old, behind := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	behind.Stop(t)
	old.Stop(t)
	rollBack := copyData(t, old)
	restartWitnessed(t, c, old, "forgotten")
	intact.Stop(t)
	rollBack()
	old.Launch(t)
	behind.Restart(t)
	old.WaitReady(t)
	eventuallyPrints(t, c, "", "put", "k", "other")
	eventuallyServed(t, old)

	const alarm = "acknowledged writes may be lost"
	unmarked := copyData(t, intact)
	refusedStart(t, intact, "stays stopped so that they are kept")
	old.Stop(t) // the node that lagged is then the only evidence
	unmarked()
	refusedStart(t, intact, "stays stopped so that they are kept")
	putBack := copyData(t, intact)
	intact.Wipe(t)
	id := intact.ID
	c.KillAll(t)
	c.Restart(t)
	eventuallyPrints(t, c, alarm, "status")
	eventuallyPrints(t, c, "", "decommission", fmt.Sprint(id), "--lost", "--yes")
	c.WaitHealthy(t)

	c.KillAll(t)
	putBack()
	kvdRecover(t, c, 0, "", "--data", intact.Data, "--confirm", status.ClusterID)
	intact.Restart(t)
	eventuallyPrints(t, c, "forgotten", "get", "k")
}

// TestRecoveryFindsOldCopy recovers a lagging node together with an old copy whose rollback it has
// witnessed. They are a majority by number, but the write that the lagging node has missed is lost.
func TestRecoveryFindsOldCopy(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	status, err := c.Status(t)
	noError(t, err)
	lost, old, behind := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	old.Stop(t)
	rollBack := copyData(t, old)
	restartWitnessed(t, c, old, "old")
	old.Restart(t)
	behind.Stop(t)
	eventuallyPrints(t, c, "", "put", "k", "missed")
	c.KillAll(t)
	both := []string{"--data", old.Data, "--data", behind.Data, "--confirm", status.ClusterID}
	kvdRecover(t, c, 0, "Nothing to recover", both...)

	rollBack()
	report := kvdRecover(t, c, 0, fmt.Sprintf("node %d has an OLD COPY", old.ID), both...)
	if !strings.Contains(report, "0 intact but reduced to one replica, 0 intact and unchanged") {
		t.Errorf("the report calls a partition intact:\n%s", report)
	}
	lost.Wipe(t)
	c.Restart(t)
	eventuallyPrints(t, c, "old", "get", "k")
	c.WaitHealthy(t)
	c.Check(t)
}
