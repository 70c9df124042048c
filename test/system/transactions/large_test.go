package transactions

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	large    = flag.Bool("large", false, "run the test of sixteen nodes")
	released = flag.String("released", "", "a directory with kvd and kvcli of release 0.6.0; by default, they are built")
)

// largeCluster is the smallest cluster in which clients get timestamps from the leaders of their keys.
type largeCluster struct {
	*cluster.Cluster
	writer       *client.Client
	core, leader *cluster.Node // lead the core and the key "a"
}

// TestLargeCluster checks that a first read fixes the state (rule D13) with released nodes and clients,
// and while the node that should serve its timestamp is faulty.
func TestLargeCluster(t *testing.T) {
	if !*large {
		t.Skip("starts sixteen nodes: pass -large, as .ci/large does")
	}
	old := cluster.Binaries{KVD: *released + "/kvd", KVCLI: *released + "/kvcli"}
	if *released == "" {
		old = cluster.BuildReleased(t, cluster.SixthRelease)
	}
	c := &largeCluster{Cluster: cluster.NewBehindProxies(t, 16, "--leaders", "spread")}
	for _, n := range c.Nodes {
		n.KVD = old.KVD
	}
	c.Restart(t)
	c.WaitHealthy(t)
	c.writer = c.Client(t)
	c.put(t, "a", "first")
	upgrade := func(nodes ...*cluster.Node) {
		for _, n := range nodes {
			n.Kill(t)
			n.KVD = ""
		}
		c.Restart(t)
	}
	c.check(t, "released nodes", c.reader(t), nil)
	upgrade(slices.DeleteFunc(slices.Clone(c.Nodes), func(n *cluster.Node) bool { return n == c.core })...)
	c.check(t, "one released node", c.reader(t), nil)
	upgrade(c.Nodes...)

	toCore := func() cluster.Way { return cluster.Way{From: c.leader.Index, To: c.core.Index} }
	c.check(t, "cut off from the oracle", c.reader(t), &outage{func() { c.Network.Cut(toCore()) }, func() { c.Network.Heal(toCore()) }})
	c.check(t, "paused", c.reader(t), &outage{func() { c.leader.Pause(t) }, func() { c.leader.Continue(t) }})
	c.check(t, "killed", c.reader(t), &outage{func() { c.leader.Kill(t) }, func() { c.Restart(t) }})
	c.check(t, "the oracle is paused", c.reader(t), &outage{func() { c.core.Pause(t) }, func() { c.core.Continue(t) }})
	c.Binaries.KVCLI = old.KVCLI
	c.check(t, "a released client", kvcliRun(t, c.Cluster), nil)
}

// outage is a fault that lasts for a first read.
type outage struct{ begin, end func() }

func (c *largeCluster) put(t *testing.T, key, value string) {
	c.Eventually(t, "a put", func() error {
		_, err := c.writer.Put(t.Context(), []byte(key), []byte(value))
		return err
	})
}

// check commits just before and just after a first read.
func (c *largeCluster) check(t *testing.T, name string, run snapshotRun, o *outage) {
	err := run(func(get func(string) string) {
		c.put(t, "x", "before "+name)
		if o != nil {
			o.begin()
		}
		began := time.Now()
		get("a")
		t.Logf("%s: the first read took %v", name, time.Since(began))
		if o != nil {
			o.end()
		}
		c.put(t, "x", "after")
		if got := get("x"); !strings.Contains(got, "before "+name) {
			t.Errorf("%s: read %s", name, got)
		}
	})
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
}

// reader returns a new client once it gets its timestamps from c.leader.
func (c *largeCluster) reader(t *testing.T) (run snapshotRun) {
	c.WaitHealthy(t)
	c.Eventually(t, "the key's leader serves timestamps", func() error {
		if err := c.separateLeaders(t); err != nil {
			return err
		}
		var served atomic.Value
		db := c.Client(t, client.WithHooks(client.Hooks{RPC: func(_ context.Context, i client.RPCInfo) {
			if i.Method == "draw" && i.Err == nil {
				served.Store(i.Node)
			}
		}}))
		run = func(fn func(func(string) string)) error {
			ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
			defer cancel()
			return db.View(ctx, func(ctx context.Context, s *client.Snapshot) (failed error) {
				fn(func(key string) string {
					p, err := s.Get(ctx, []byte(key))
					if err != nil {
						failed = err
					}
					return string(p.Value)
				})
				return failed
			})
		}
		if err := run(func(get func(string) string) { get("a") }); err != nil || served.Load() != c.leader.Address {
			return fmt.Errorf("served by %v, want %s (error: %v)", served.Load(), c.leader.Address, err)
		}
		return nil
	})
	return run
}

// separateLeaders sets c.core and c.leader. If they are one node, it moves a leader and fails.
func (c *largeCluster) separateLeaders(t *testing.T) error {
	all, err := c.Partitions(t)
	i := slices.IndexFunc(all, func(p cluster.Partition) bool { return p.Keyspace == "default" })
	if err != nil || i < 0 || all[0].Leader == 0 || all[i].Leader == 0 {
		return fmt.Errorf("partitions: %v, %v", all, err)
	}
	for _, n := range c.Nodes {
		if n.ID == all[0].Leader { // the core comes first
			c.core = n
		}
		if n.ID == all[i].Leader {
			c.leader = n
		}
	}
	for _, r := range all[i].Replicas {
		if c.core == c.leader && r.Node != c.core.ID {
			return fmt.Errorf("%v", c.CLI(t, "move-leader", fmt.Sprint(all[i].ID), fmt.Sprint(r.Node)))
		}
	}
	return nil
}
