package slowio

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// start starts three nodes with a keyspace of several partitions, and writers that must not fail.
func start(t *testing.T) *cluster.Cluster {
	t.Helper()
	cluster.NeedStrace(t)
	t.Parallel()
	c := cluster.Start(t, 3)
	c.MustCLI(t, "keyspace", "create", "h", "--scheme", "hash", "--partitions", "6")
	c.WaitHealthy(t)
	db := c.Client(t).In("h")
	running, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			for i := 0; running.Err() == nil; i++ {
				ctx, done := context.WithTimeout(running, time.Minute)
				_, err := db.Put(ctx, fmt.Appendf(nil, "%d-%d", w, i), []byte("v"))
				done()
				if err != nil && running.Err() == nil {
					t.Errorf("a write failed: %v", err)
					return
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	t.Cleanup(func() {
		cancel()
		writers.Wait()
	})
	return c
}

// waitLedByOthers waits until every partition has a leader other than n.
func waitLedByOthers(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	c.Eventually(t, "the other nodes lead everything", func() error {
		all, err := c.Partitions(t)
		for _, p := range all {
			if p.Leader == n.ID || p.Leader == 0 {
				err = fmt.Errorf("partition %d is led by node %d", p.ID, p.Leader)
			}
		}
		return err
	})
}

// TestOneSlowDisk: the node leads nothing, status names it, and it counts as healthy again afterwards.
func TestOneSlowDisk(t *testing.T) {
	for name, by := range map[string]time.Duration{"slow": 250 * time.Millisecond, "stalled": 6 * time.Second} {
		t.Run(name, func(t *testing.T) {
			c := start(t)
			slow := c.BusiestLeader(t)
			stop := slow.DelaySyncs(t, by)
			waitLedByOthers(t, c, slow)
			c.Eventually(t, "status names the slow disk", func() error {
				s, err := c.Status(t)
				said := strings.Join(s.Unhealthy, "; ")
				if err == nil && (s.Healthy || !strings.Contains(said, slow.Address+" is slow or stalled")) {
					err = errors.New("status says: " + said)
				}
				return err
			})
			stop()
			c.WaitHealthy(t)
		})
	}
}

// TestAllDisksSlow: no write fails, and a lost leader is replaced although every vote waits for a
// sync that is longer than the election timeout of a calm cluster.
func TestAllDisksSlow(t *testing.T) {
	c := start(t)
	lost := c.BusiestLeader(t)
	for _, n := range c.Nodes {
		n.DelaySyncs(t, 700*time.Millisecond)
	}
	c.Eventually(t, "status names all disks", func() error {
		s, err := c.Status(t)
		if said := strings.Join(s.Unhealthy, "; "); err == nil && strings.Count(said, "is slow or stalled") != len(c.Nodes) {
			err = errors.New("status says: " + said)
		}
		return err
	})
	lost.Kill(t)
	waitLedByOthers(t, c, lost)
	c.MustCLI(t, "--timeout", "1m", "--keyspace", "h", "put", "after", "v")
}

// TestStopDuringElections stops a node while slow syncs prolong the elections that follow a crash.
// The node must exit cleanly, no write may fail, and the other two nodes must lead everything.
func TestStopDuringElections(t *testing.T) {
	c := start(t)
	crashed := c.BusiestLeader(t)
	var stopped *cluster.Node
	for _, n := range c.Nodes {
		if n != crashed {
			n.DelaySyncs(t, 700*time.Millisecond)
			stopped = n
		}
	}
	crashed.Kill(t)
	crashed.Restart(t)
	if code := stopped.Stop(t); code != 0 {
		t.Fatalf("node %d exited with code %d:\n%s", stopped.Index, code, stopped.LogTail())
	}
	waitLedByOthers(t, c, stopped)
	c.MustCLI(t, "--timeout", "1m", "--keyspace", "h", "put", "after", "v")
}
