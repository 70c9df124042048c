package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestRecoverFrozenHalves loses the majority while a merge waits for a paused replica, so nobody is
// left to commit or abort it. The survivor has acknowledged every write that is checked.
func TestRecoverFrozenHalves(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3)
	c.MustCLI(t, "keyspace", "create", "pairs", "--split-at", "m")
	db := c.Client(t).In("pairs")
	load := startPairLoad(t, db)
	load.await(t, c, 50)
	load.stop()
	var left *cluster.Node
	var id string
	c.Eventually(t, "a power cut during a merge", func() error {
		c.Restart(t)
		c.WaitHealthy(t)
		c.Check(t) // all replicas have all writes
		status, err := c.Status(t)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == status.CoreLeader })
		left, id = c.Nodes[i], status.ClusterID
		c.Nodes[(i+1)%3].Pause(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // the core aborts after three
		defer cancel()
		_, refusal := db.Admin().Router().Admin(ctx, left.Address, &kv.AdminRequest{Split: &kv.Split{Keyspace: "pairs", MergeAt: []byte("m")}})
		c.KillAll(t)
		if !slices.ContainsFunc(describe(t, left).Replicas, func(r recovery.Replica) bool { return r.Changing }) {
			return fmt.Errorf("no replica is frozen: %v", refusal)
		}
		return nil
	})
	kvdRecover(t, c, 0, "is recovered", "--data", left.Data, "--confirm", id)
	left.Restart(t)
	db = c.Client(t).In("pairs") // a recovered cluster has another ID
	load.verify(t, db, func(string, client.Timestamp) bool { return true })
	startPairLoad(t, db).await(t, c, 50)
}

func describe(t *testing.T, n *cluster.Node) *recovery.Description {
	s, err := host.OpenSurvivor(n.Data)
	noError(t, err)
	defer s.Close()
	d, err := s.Describe()
	noError(t, err)
	return d
}

// TestRecoverAnchorFromBeforeAMerge recovers two partitions from a disk that predates their merge.
// The other survivor has add locks whose anchor is in the upper half of the merged partition.
func TestRecoverAnchorFromBeforeAMerge(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 4)
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", "orders", "--split-at", "m")
	status, err := c.Status(t)
	noError(t, err)
	i := slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == status.CoreLeader })
	current, stale := c.Nodes[i], c.Nodes[(i+1)%4]
	db := c.Client(t)
	moveAway(t, c, db.In("orders"), "a", current)
	moveAway(t, c, db.In("orders"), "x", current)
	stale.Kill(t)
	noError(t, os.CopyFS(stale.Data+".old", os.DirFS(stale.Data)))
	stale.Restart(t)
	c.WaitHealthy(t)
	c.Eventually(t, "the merge", func() error {
		if r := c.CLI(t, "--keyspace", "orders", "merge", "m"); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	moveAway(t, c, db, "stock", stale)
	moveAway(t, c, db.In("orders"), "x", current)

	order := func(ctx context.Context, n int) error {
		return second(db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			tx.In("orders").Put(fmt.Append(nil, "x", n), nil)
			tx.Add(fmt.Append(nil, "stock", n), -1)
			return nil
		}))
	}
	const writers = 16
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var load pairLoad
	var group sync.WaitGroup
	for n := range writers {
		group.Go(func() {
			for ctx.Err() == nil {
				if order(ctx, n) == nil {
					load.count.Add(1)
				}
			}
		})
	}
	load.await(t, c, 100)
	c.KillAll(t)
	cancel()
	group.Wait()

	noError(t, errors.Join(os.RemoveAll(stale.Data), os.Rename(stale.Data+".old", stale.Data)))
	t.Log(kvdRecover(t, c, 0, "is recovered", "--data", current.Data, "--data", stale.Data, "--confirm", status.ClusterID))
	stale.Launch(t)
	current.Restart(t)
	ctx, cancel = context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	db = c.Client(t)
	noError(t, second(db.Count(ctx, client.All())))
	for n := range writers {
		noError(t, order(ctx, n))
	}
}

// moveAway puts the partition of a key on the other three of four nodes.
func moveAway(t *testing.T, c *cluster.Cluster, db *client.Client, key string, from *cluster.Node) {
	c.Eventually(t, "a move", func() error {
		p, err := db.Admin().Locate(t.Context(), []byte(key))
		if err != nil {
			return err
		}
		for _, n := range c.Nodes {
			if _, has := p.Descriptor.ReplicaOn(kv.NodeID(n.ID)); !has && n == from {
				return nil
			} else if !has {
				return db.Admin().ChangeReplicas(t.Context(), p.Descriptor.Partition, kv.NodeID(n.ID), kv.NodeID(from.ID))
			}
		}
		return errors.New("another move is in progress")
	})
}
