package upgrade

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/embedded"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// holdAt returns the flag that holds the cluster at a version.
func holdAt(v kv.Version) []string { return []string{"--cluster-version-max", fmt.Sprint(v)} }

// roll restarts nodes one at a time, with a program and with flags for the whole cluster.
func roll(t *testing.T, c *cluster.Cluster, program string, flags []string, nodes ...*cluster.Node) {
	t.Helper()
	c.SetFlags(flags...)
	for _, n := range nodes {
		replace(t, c, n, program)
	}
}

// statusSays waits until the status has a word on a rollback, and each text in its sentence on the
// upgrade or in its advice.
func statusSays(t *testing.T, c *cluster.Cluster, want kv.Rollback, texts ...string) {
	t.Helper()
	c.Eventually(t, "a rollback is "+string(want), func() error {
		s, err := c.Status(t)
		all := s.Upgrade + "\n" + strings.Join(s.Advice, "\n")
		if err == nil && (s.Rollback != want || slices.ContainsFunc(texts, func(x string) bool { return !strings.Contains(all, x) })) {
			err = fmt.Errorf("it is %q: %s", s.Rollback, all)
		}
		return err
	})
}

// TestHeldUpgradeIsUndone takes a loaded cluster to this tree on every node, where it splits, merges,
// survives a crash and replaces a node. All nodes then return to the release, and nothing is lost.
func TestHeldUpgradeIsUndone(t *testing.T) {
	t.Parallel()
	r := previous
	c := cluster.New(t, 3)
	revisioned := startEtcdLoad(t, c, openEtcdPorts(t, c))
	released, l := startReleased(t, c, r, 3)
	l.repeat(c.Binaries.KVCLI, "--workload", "list-append")
	expiring := startLifetimes(t, c)
	roll(t, c, c.Binaries.KVD, holdAt(r.version), c.Nodes...)
	statusSays(t, c, kv.RollbackPossible, "--cluster-version-max on these nodes: 1 2 3;")

	c.MustCLI(t, "keyspace", "create", "held")
	db, keys := c.Client(t).In("held"), []string{"a", "b", "c", "d"}
	for _, key := range keys {
		c.MustCLI(t, "--keyspace", "held", "put", key, "value of "+key, "--ttl", "1h")
	}
	c.MustCLI(t, "--keyspace", "held", "split", "b", "c", "d")
	mergeAt(t, c, db, []byte("c"))
	mergeAccounts(t, c, db)
	c.Nodes[0].Kill(t)
	c.Nodes[0].Restart(t)
	c.WaitHealthy(t)
	lost := c.Nodes[1]
	lost.Kill(t)
	lost.Wipe(t)
	lost.Restart(t)
	c.Eventually(t, "the new node has its replicas", func() error { return lost.Serving(t.Context()) })
	c.WaitHealthy(t)
	revisioned.progress()
	keepsVersion(t, c, r.version)
	statusSays(t, c, kv.RollbackPossible)

	roll(t, c, released.KVD, nil, c.Nodes...)
	revisioned.progress()
	mergeAt(t, c, db, []byte("d"))
	l.end()
	expiring.verify()
	revisioned.verify()
	for _, key := range keys {
		if p, err := db.Get(t.Context(), []byte(key)); err != nil || string(p.Value) != "value of "+key {
			t.Errorf("after the rollback, %s is %q, %v", key, p.Value, err)
		}
	}
	c.Check(t)
	reachesVersion(t, c, r.version)
}

// TestHeldUpgradeIsFinished holds and then raises the version of nodes that run as kvd etcd, which take
// the setting from their environment.
func TestHeldUpgradeIsFinished(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3)
	for _, n := range c.Nodes {
		n.AsEtcd = true
	}
	revisioned := startEtcdLoad(t, c, openEtcdPorts(t, c))
	_, l := startReleased(t, c, previous, 3)
	roll(t, c, c.Binaries.KVD, holdAt(previous.version), c.Nodes...)
	roll(t, c, c.Binaries.KVD, holdAt(kv.VersionNewest), c.Nodes[:2]...)
	keepsVersion(t, c, previous.version)
	statusSays(t, c, kv.RollbackPossible, fmt.Sprintf("on these nodes: %d;", c.Nodes[2].ID), "these nodes lack --cluster-version-max")
	roll(t, c, c.Binaries.KVD, holdAt(kv.VersionNewest), c.Nodes[2])
	reachesVersion(t, c, kv.VersionNewest)
	statusSays(t, c, kv.RollbackImpossible)

	roll(t, c, c.Binaries.KVD, holdAt(previous.version), c.Nodes[0])
	statusSays(t, c, kv.RollbackImpossible, "its store is already marked")
	revisioned.progress()
	l.end()
	revisioned.verify()
	c.Check(t)
}

// TestHeldStoreOpensInRelease founds a single node with the hold, and writes every kind of data. The
// previous release must return the same answers from that store after a crash.
func TestHeldStoreOpensInRelease(t *testing.T) {
	t.Parallel()
	c, etcd := newNode(t, previous, holdAt(previous.version)...)
	c.Restart(t)
	c.WaitHealthy(t)
	questions := slices.Concat(writeVersion8(t, c, etcd), writeVersion9(t, c, etcd))
	writeRestrictions(t, c)
	keepsVersion(t, c, previous.version)
	answers := filepath.Join(t.TempDir(), "answers.txt")
	saveAnswers(t, c, etcd, answers, questions...)
	c.KillAll(t)

	c.Nodes[0].KVD = cluster.BuildReleased(t, previous.commit).KVD
	c.Restart(t)
	c.WaitHealthy(t)
	checkAnswers(t, c, etcd, answers)
	c.Check(t)
}

// TestHeldEmbeddedStoreOpensInRelease does the same for a release's embedded store.
func TestHeldEmbeddedStoreOpensInRelease(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 1)
	n := c.Nodes[0]
	must(t, unpack(previous.file("embedded.tar.gz"), n.Data))
	db, err := embedded.Open(t.Context(), fmt.Sprint(n.Data, "?cluster_version_max=", previous.version))
	must(t, err)
	defer db.Close()
	checkEmbedded(t, db, 2)
	c.Eventually(t, "the status reports the hold", func() error {
		s, err := db.Admin().Status(t.Context())
		if err == nil && s.Rollback != kv.RollbackPossible {
			err = errors.New(s.Upgrade)
		}
		return err
	})
	must(t, db.Close())
	n.KVD = cluster.BuildReleased(t, previous.commit).KVD
	c.Restart(t)
	checkEmbedded(t, c.Client(t), 3)
}

// TestAbsentNodesAndTheHold checks that a dead node keeps a rollback uncertain for a new leader until it
// is removed, and that its hold does not outlast it. A node that returns with its hold after the
// upgrade must still learn the new version.
func TestAbsentNodesAndTheHold(t *testing.T) {
	t.Parallel()
	flags := []string{"--dead-after", "8s"}
	c := cluster.New(t, 5, slices.Concat(flags, holdAt(previous.version))...)
	c.Restart(t)
	c.WaitHealthy(t)
	removed, returning := c.Nodes[3], c.Nodes[4]
	lead(t, c, c.Nodes[0], "(system)")
	removed.Kill(t)
	lead(t, c, c.Nodes[1], "(system)")
	statusSays(t, c, kv.RollbackUnknown, fmt.Sprint("or are removed: ", removed.ID))
	c.MustCLI(t, "decommission", fmt.Sprint(removed.ID), "--lost", "--yes")
	c.Nodes = slices.Delete(c.Nodes, 3, 4)
	statusSays(t, c, kv.RollbackPossible)

	roll(t, c, c.Binaries.KVD, flags, c.Nodes[:3]...)
	returning.Kill(t)
	reachesVersion(t, c, kv.VersionNewest)
	c.SetFlags(slices.Concat(flags, holdAt(previous.version))...)
	returning.Restart(t)
	statusSays(t, c, kv.RollbackImpossible, "its store is already marked")
	c.Eventually(t, "the node learns the version", func() error {
		if !strings.Contains(returning.Log(), "cluster version upgraded") {
			return errors.New(returning.LogTail())
		}
		return nil
	})
}

// TestReleaseRestoresCurrentBackup takes the way back from a finished upgrade: the previous release
// restores a full backup and a log of this tree into a new cluster.
func TestReleaseRestoresCurrentBackup(t *testing.T) {
	t.Parallel()
	c, etcd := newNode(t, previous)
	c.Restart(t)
	reachesVersion(t, c, kv.VersionNewest)
	writeVersion8(t, c, etcd)
	writeRestrictions(t, c)
	c.MustCLI(t, "keyspace", "create", "hashed", "--scheme", "hash", "--partitions", "2")
	change(t, c, etcd, 0)
	dir, answers := filepath.Join(c.Dir, destination), filepath.Join(t.TempDir(), "answers.txt")
	follower := follow(t, c, dir)
	awaitRestorable(t, c)
	change(t, c, etcd, 1)
	awaitRestorable(t, c)
	follower.Kill()
	saveAnswers(t, c, etcd, answers, backupQuestions...)

	old, etcd := newNode(t, previous)
	released := cluster.BuildReleased(t, previous.commit)
	old.Nodes[0].KVD = released.KVD
	old.Restart(t)
	old.WaitHealthy(t)
	r := cluster.Run(t, nil, released.KVCLI, "--target", old.Target(), "restore", dir, "--revisions", "exact")
	if r.Code != 0 {
		t.Fatal(r)
	}
	t.Log(r)
	checkAnswers(t, old, etcd, answers)
	checkProtection(t, old)
	change(t, old, etcd, 2)
	reachesVersion(t, old, previous.version)
}
