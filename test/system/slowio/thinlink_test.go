package slowio

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestCatchUpOverAThinLink: a follower returns over a link of 1 MB/s, and the other follower stops. The
// leader must keep its term, although it hears of no commit until the follower has the whole log.
func TestCatchUpOverAThinLink(t *testing.T) {
	t.Parallel()
	// The long promise keeps a busy machine from deposing the leader. Appends fill the sockets for longer.
	c := cluster.NewBehindProxies(t, 3, "--support-duration", "1500ms", "--log-keep-bytes", "256MiB",
		"--memtable-bytes", "64MiB", "--log-segment-bytes", "32MiB")
	c.Restart(t)
	c.WaitHealthy(t)
	leader, other, behind := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	db, value := c.Client(t), make([]byte, 100_000)
	ctx, cancel := context.WithTimeout(t.Context(), 2*cluster.Patience)
	defer cancel()
	id, _ := defaultPartition(t, c)
	c.MoveLeader(t, "1", leader) // the core
	c.MoveLeader(t, id, leader)
	c.Check(t) // the leader keeps the log only for a follower that has responded to it
	behind.Stop(t)
	for i := range 120 {
		_, _ = rand.Read(value)
		if _, err := db.Put(ctx, fmt.Append(nil, "key", i), value); err != nil {
			t.Fatal(err)
		}
	}
	_, term := defaultPartition(t, c)

	c.Network.Throttle(1_000_000, cluster.Way{From: leader.Index, To: behind.Index}, cluster.Way{From: other.Index, To: behind.Index})
	behind.Launch(t)
	c.Eventually(t, "the follower is back", func() error {
		s, err := c.Status(t)
		if err == nil && s.Nodes.Live < 3 {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	other.Kill(t)
	if _, err := db.Put(ctx, []byte("last"), nil); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(leader.Log(), "sent a snapshot") {
		t.Error("the follower got a snapshot instead of the log")
	}
	if _, after := defaultPartition(t, c); after != term {
		t.Errorf("the term has risen from %d to %d", term, after)
	}
}

// TestSnapshotOverAThinLink sends a snapshot that waits in buffers for longer than a ping may take.
func TestSnapshotOverAThinLink(t *testing.T) {
	t.Parallel()
	c := cluster.NewBehindProxies(t, 3, "--support-duration", "1500ms")
	c.Restart(t)
	c.WaitHealthy(t)
	behind, db, value := c.Nodes[2], c.Client(t), make([]byte, 100_000)
	behind.Stop(t)
	for i := range 20 {
		_, _ = rand.Read(value)
		if _, err := db.Put(t.Context(), fmt.Append(nil, "key", i), value); err != nil {
			t.Fatal(err)
		}
	}
	behind.Wipe(t)
	c.Network.Throttle(100_000, cluster.Way{From: cluster.Clients, To: behind.Index}) // snapshots count as calls
	behind.Launch(t)
	c.Eventually(t, "the snapshot has arrived", func() error {
		if !largeSnapshot.MatchString(behind.Log()) {
			return errors.New("not yet")
		}
		return nil
	})
}

var largeSnapshot = regexp.MustCompile(`received a snapshot: .* bytes=\d{7}`)

// defaultPartition returns the ID and the term of the only partition of the default keyspace.
func defaultPartition(t *testing.T, c *cluster.Cluster) (id string, term uint64) {
	t.Helper()
	for line := range strings.Lines(c.MustCLI(t, "-o", "jsonl", "partitions")) {
		var p struct {
			ID, Term uint64
			Keyspace string
		}
		if err := json.Unmarshal([]byte(line), &p); err != nil {
			t.Fatal(err)
		}
		if p.Keyspace == "default" && p.Term > 0 {
			return fmt.Sprint(p.ID), p.Term
		}
	}
	t.Fatal("the default keyspace has no partition with a term")
	return "", 0
}
