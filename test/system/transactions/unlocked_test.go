package transactions

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// apart returns a keyspace in which the first node leads the keys before m, and the second node the others.
func apart(t testing.TB, c *cluster.Cluster) *client.Client {
	db := c.Client(t).In("apart")
	c.MustCLI(t, "keyspace", "create", "apart", "--split-at", "m")
	separate(t, c, db)
	return db
}

// separate gives the first node the partition of the key a, the second that of z, and the third the core.
func separate(t testing.TB, c *cluster.Cluster, db *client.Client) {
	c.MoveLeader(t, "1", c.Nodes[2])
	for i, key := range []string{"a", "z"} {
		p, err := db.Admin().Locate(t.Context(), []byte(key))
		if err != nil {
			t.Fatal(err)
		}
		c.MoveLeader(t, fmt.Sprint(p.Descriptor.Partition), c.Nodes[i])
	}
}

// TestNoWriteSkewWithoutLocks runs transactions that read a key in each of two partitions, and write the
// next number to one of them. Write skew would issue a number twice. The leaders are frozen and killed.
func TestNoWriteSkewWithoutLocks(t *testing.T) {
	c := cluster.Start(t, 3, "--leaders", "spread")
	db, keys := apart(t, c), [][]byte{[]byte("a"), []byte("z")}
	var issued sync.Map
	var count atomic.Int64
	var workers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer workers.Wait()
	defer stop()
	for worker := range 4 {
		next := func(ctx context.Context, tx *client.Tx) (n int, _ error) {
			pairs, err := tx.GetMany(ctx, keys...)
			for _, p := range pairs {
				x, _ := strconv.Atoi(string(p.Value))
				n = max(n, x+1)
			}
			tx.Put(keys[worker%2], []byte(strconv.Itoa(n)))
			return n, err
		}
		workers.Go(func() {
			for ctx.Err() == nil {
				// Retries would claim the keys, and so keep the transactions apart.
				if n, _, err := client.UpdateValue(ctx, db, next, client.WithMaxAttempts(1)); err == nil {
					if _, twice := issued.LoadOrStore(n, true); twice {
						t.Errorf("two transactions committed the number %d", n)
					}
					count.Add(1)
				}
			}
		})
	}
	for _, fault := range []func(testing.TB){c.WaitHealthy, c.Nodes[1].Pause, c.Nodes[1].Continue, c.Nodes[0].Kill, c.Restart} {
		fault(t)
		want := count.Load() + 100
		c.Eventually(t, "transactions commit", func() error {
			if n := count.Load(); n < want {
				return fmt.Errorf("%d of %d have", n, want)
			}
			return nil
		})
	}
}

func TestReadPartitionLogsNothing(t *testing.T) {
	c := cluster.Start(t, 3, "--leaders", "spread")
	db := apart(t, c)
	consult := func(keys int, between func()) error {
		_, err := db.Update(t.Context(), func(ctx context.Context, tx *client.Tx) error {
			var all [][]byte
			for i := range keys {
				all = append(all, fmt.Append(nil, "z", i))
			}
			_, err := tx.GetMany(ctx, all...)
			between()
			tx.Put([]byte("a"), nil)
			return err
		}, client.WithMaxAttempts(1))
		return err
	}
	c.Eventually(t, "a commit takes one entry on each node", func() error { // a slow validation falls back to locks
		const commits = 50
		before := sumMetrics(t, c)["kvd_log_entries_total"]
		for range commits {
			if err := consult(2, func() {}); err != nil {
				return err
			}
		}
		if each := (sumMetrics(t, c)["kvd_log_entries_total"] - before) / commits / 3; each < 0.5 || each > 1.5 {
			return fmt.Errorf("it took %.1f", each)
		}
		return nil
	})
	for _, keys := range []int{1, 100, 10_001} { // in the event loop, by a reader, and with locks
		last := fmt.Append(nil, "z", keys-1)
		err := consult(keys, func() { c.MustCLI(t, "--keyspace", "apart", "put", string(last), "changed") })
		var conflict *client.ConflictError
		if !errors.As(err, &conflict) || string(conflict.Key) != string(last) {
			t.Errorf("after a change of %s, the commit returned %v", last, err)
		}
	}
}

// Validation must notice changes that leave no value, or the same value.
func TestHiddenChangesConflict(t *testing.T) {
	c := cluster.Start(t, 3, "--leaders", "spread")
	db := apart(t, c)
	for _, commands := range [][]string{
		{"put z 1", "del z"},
		{"put z 1"},
		{"del z", "put z 1"},
		{"add z 0"},
		{"del z"},
		{"split y", "put z 1"},
	} {
		_, err := db.Update(t.Context(), func(ctx context.Context, tx *client.Tx) error {
			_, err := tx.GetMany(ctx, []byte("z"))
			for _, line := range commands {
				c.MustCLI(t, strings.Fields("--keyspace apart "+line)...)
			}
			tx.Put([]byte("a"), nil)
			return err
		}, client.WithMaxAttempts(1))
		if !errors.Is(err, client.ErrConflict) {
			t.Errorf("after %q, the commit returned %v", commands, err)
		}
	}
}

// Eight transactions each insert a key if all eight are absent. At most one may commit.
func TestAbsentKeysAreValidated(t *testing.T) {
	db := apart(t, cluster.Start(t, 3, "--leaders", "spread"))
	var all int64
	for round := range 50 {
		var keys [][]byte
		for i := range 8 {
			keys = append(keys, fmt.Appendf(nil, "%c/%d/%d", "az"[i%2], round, i))
		}
		var commits sync.WaitGroup
		var committed atomic.Int64
		var open []*client.Tx
		for _, key := range keys {
			tx, err := db.Begin(t.Context())
			if err == nil {
				_, err = tx.GetMany(t.Context(), keys...)
			}
			if err != nil {
				t.Fatal(err)
			}
			tx.Put(key, nil)
			open = append(open, tx)
		}
		for _, tx := range open {
			commits.Go(func() {
				if _, err := tx.Commit(t.Context()); err == nil {
					committed.Add(1)
				}
			})
		}
		if commits.Wait(); committed.Load() > 1 {
			t.Fatalf("%d transactions committed", committed.Load())
		}
		all += committed.Load()
	}
	if all == 0 {
		t.Error("no transaction committed")
	}
}
