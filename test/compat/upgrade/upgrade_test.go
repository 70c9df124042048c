package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// release is a released commit and the newest cluster version that it speaks.
type release struct {
	commit  string
	version kv.Version
}

var (
	first  = release{cluster.FirstRelease, 7}
	second = release{cluster.SecondRelease, 8}
	third  = release{cluster.ThirdRelease, 9}
	fourth = release{cluster.FourthRelease, 10}
	fifth  = release{cluster.FifthRelease, 11}
	sixth  = release{cluster.SixthRelease, 12}

	releases = []release{first, second, third, fourth, fifth, sixth}

	// previous is the only release whose clusters upgrade node by node, and whose programs must work.
	previous = releases[len(releases)-1]
)

func (r release) name() string { return r.commit[:7] }

// eachRelease runs a parallel subtest for every release.
func eachRelease(t *testing.T, test func(*testing.T, release)) { eachReleaseFrom(t, first, test) }

// eachReleaseFrom runs a parallel subtest for oldest and for every later release.
func eachReleaseFrom(t *testing.T, oldest release, test func(*testing.T, release)) {
	t.Parallel()
	for _, r := range releases[slices.Index(releases, oldest):] {
		t.Run(r.name(), func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// TestUpgradeOneByOne takes three nodes of the previous release to this program, back, and there again, while
// clients of both work: nothing fails but what can be retried, and no history is wrong. The version rises
// only when all nodes have come, and there is no way back then. A release that speaks the newest
// version can always return.
func TestUpgradeOneByOne(t *testing.T) {
	t.Parallel()
	upgradeOneByOne(t, previous, cluster.New(t, 3))
}

// TestUpgradeEtcdMembersOneByOne does the same with nodes that run as kvd etcd.
func TestUpgradeEtcdMembersOneByOne(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3)
	for _, n := range c.Nodes {
		n.AsEtcd = true
	}
	upgradeOneByOne(t, previous, c)
}

func upgradeOneByOne(t *testing.T, r release, c *cluster.Cluster) {
	revisioned := startEtcdLoad(t, c, openEtcdPorts(t, c))
	released, l := startReleased(t, c, r, 3)
	l.repeat(c.Binaries.KVCLI, "--workload", "list-append")
	expiring := startLifetimes(t, c)
	revisioned.progress()
	run := func(program string, nodes ...*cluster.Node) {
		for _, n := range nodes {
			replace(t, c, n, program)
			revisioned.progress()
		}
	}

	behind := r.version < kv.VersionNewest
	run(c.Binaries.KVD, c.Nodes[:2]...)
	for _, leader := range []*cluster.Node{c.Nodes[2], c.Nodes[0]} { // of the release, of this tree
		lead(t, c, leader, "(system)", "etcd")
		revisioned.progress()
		if behind {
			keepsVersion(t, c, r.version)
		}
	}
	if behind {
		c.Eventually(t, "status names the node that holds the version back", func() error {
			s, err := c.Status(t)
			if want := fmt.Sprintf("supports it: %d;", c.Nodes[2].ID); err == nil && !strings.Contains(s.Upgrade, want) {
				lead(t, c, c.Nodes[0], "(system)") // a release knows of no later version
				err = fmt.Errorf("it says %q", s.Upgrade)
			}
			return err
		})
	}
	run(released.KVD, c.Nodes[:2]...)
	run(c.Binaries.KVD, c.Nodes...)
	reachesVersion(t, c, kv.VersionNewest)
	awaitConversion(t, c)
	revisioned.progress()
	l.end()
	expiring.verify()
	revisioned.verify()
	c.Check(t)

	last := c.Nodes[0]
	if !behind {
		replace(t, c, last, released.KVD)
		c.Check(t)
		return
	}
	last.Stop(t)
	last.KVD = released.KVD
	last.Launch(t)
	if code := last.Wait(t); code == 0 || !strings.Contains(last.LogTail(), "run the newer kvd") {
		t.Errorf("the release opens a store that it does not know, exit code %d:\n%s", code, last.LogTail())
	}
	last.KVD = ""
	last.Restart(t)
	c.WaitHealthy(t)
}

// startReleased starts a cluster whose first nodes run a release, and a client of that release.
func startReleased(t *testing.T, c *cluster.Cluster, r release, old int) (cluster.Binaries, *traffic) {
	t.Helper()
	released := cluster.BuildReleased(t, r.commit)
	for _, n := range c.Nodes[:old] {
		n.KVD = released.KVD
	}
	c.Restart(t)
	c.WaitHealthy(t)
	reachesVersion(t, c, r.version)
	l := &traffic{t: t, c: c, stop: make(chan struct{})}
	t.Cleanup(l.end)
	l.repeat(released.KVCLI, "--workload", "bank", "--accounts", "20")
	return released, l
}

// replace restarts a node with another program.
func replace(t *testing.T, c *cluster.Cluster, n *cluster.Node, program string) {
	t.Helper()
	if code := n.Stop(t); code != 0 {
		t.Fatalf("node %d ended with exit code %d", n.Index, code)
	}
	n.KVD = program
	n.Restart(t)
	c.WaitHealthy(t)
}

// lead makes a node the leader of every partition of the given keyspaces.
func lead(t *testing.T, c *cluster.Cluster, n *cluster.Node, keyspaces ...string) {
	t.Helper()
	c.Eventually(t, "move the leaders", func() error {
		all, err := c.Partitions(t)
		for _, p := range all {
			if p.Leader != n.ID && slices.Contains(keyspaces, p.Keyspace) {
				err = errors.New(c.CLI(t, "move-leader", fmt.Sprint(p.ID), fmt.Sprint(n.ID)).String()) // check again
			}
		}
		return err
	})
}

// reachesVersion waits until the cluster is at a version.
func reachesVersion(t *testing.T, c *cluster.Cluster, want kv.Version) {
	t.Helper()
	c.Eventually(t, fmt.Sprint("version ", want), func() error {
		s, err := c.Status(t)
		if err == nil && s.Version != want {
			err = fmt.Errorf("the cluster is at version %d", s.Version)
		}
		return err
	})
}

// keepsVersion gives the cluster the time in which it would raise its version, and checks that it
// did not. The core waits 3 s before it has the stores marked.
func keepsVersion(t *testing.T, c *cluster.Cluster, want kv.Version) {
	t.Helper()
	time.Sleep(4500 * time.Millisecond)
	reachesVersion(t, c, want) // versions never fall
}

// traffic is kvcli processes that measure again and again. Every run has to end well.
type traffic struct {
	t     *testing.T
	c     *cluster.Cluster
	stop  chan struct{}
	once  sync.Once
	group sync.WaitGroup
}

func (l *traffic) repeat(kvcli string, args ...string) {
	workload := strings.Join(args, " ")
	args = append([]string{"--target", l.c.Target(), "-o", "json", "bench", "run", "--duration", "5s", "--workers", "3", "--rate", "100", "--no-warmup"}, args...)
	l.group.Go(func() {
		for runs := 1; ; runs++ {
			if !l.judge(cluster.Run(l.t, nil, kvcli, args...)) {
				return
			}
			select {
			case <-l.stop:
				l.t.Logf("%d runs of %s", runs, workload)
				return
			default:
			}
		}
	})
}

// judge reports whether a run was good: no wrong value, no error that the client could not retry.
func (l *traffic) judge(r cluster.Result) bool {
	var found load.Result
	err := json.Unmarshal([]byte(r.Stdout), &found)
	valid := found.Verdict == load.VerdictOK || found.Verdict == load.VerdictSaturated // a restart may hold up the rate
	if err != nil || r.Code != 0 || !valid || found.Total.Errors > 0 || found.Total.Ops == 0 {
		l.t.Errorf("verdict %q, %d errors %+v, %v: %s", found.Verdict, found.Total.Errors, found.Errors, err, r.Stderr)
		return false
	}
	return true
}

func (l *traffic) end() {
	l.once.Do(func() { close(l.stop) })
	l.group.Wait()
}
