package transactions

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// mergeAtM joins the two partitions that apart has created.
func mergeAtM(t testing.TB, c *cluster.Cluster, db *client.Client) {
	c.Eventually(t, "the merge", func() error {
		_, err := db.Admin().Merge(t.Context(), []byte("m"))
		return err
	})
}

// readAtOnce makes a transaction's first reads concurrently: of the keys a and z, and of their
// copies b and y. Each bit of scans turns one of them into a scan. It returns the higher of the two
// numbers.
func readAtOnce(ctx context.Context, t *testing.T, tx *client.Tx, scans int) (int, error) {
	var numbers [4]int
	var errs [4]error
	var reads sync.WaitGroup
	for i, key := range []byte("abzy") {
		reads.Go(func() {
			var p client.Pair
			if scans>>i&1 == 1 {
				for p, errs[i] = range tx.Scan(ctx, client.Prefix([]byte{key})) {
				}
			} else if p, errs[i] = tx.Get(ctx, []byte{key}); errors.Is(errs[i], client.ErrNotFound) {
				errs[i] = nil
			}
			numbers[i], _ = strconv.Atoi(string(p.Value))
		})
	}
	reads.Wait()
	err := errors.Join(errs[:]...)
	if err == nil && (numbers[0] != numbers[1] || numbers[2] != numbers[3]) {
		t.Errorf("the reads %04b saw different states: %v", scans, numbers)
	}
	return max(numbers[0], numbers[2]), err
}

// TestConcurrentReadsWhileReshaping issues numbers as TestNoWriteSkewWithoutLocks does, from
// concurrent first reads and scans, while the partitions merge and split and all nodes are killed.
func TestConcurrentReadsWhileReshaping(t *testing.T) {
	c := cluster.Start(t, 3, "--leaders", "spread")
	db := apart(t, c)
	var issued sync.Map
	var count atomic.Int64
	var workers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer workers.Wait()
	defer stop()
	for worker := range 4 {
		own := c.Client(t).In("apart")
		workers.Go(func() {
			for round := 0; ctx.Err() == nil; round++ {
				n, _, err := client.UpdateValue(ctx, own, func(ctx context.Context, tx *client.Tx) (int, error) {
					n, err := readAtOnce(ctx, t, tx, round%2*(round/2%16))
					for _, key := range []byte([]string{"ab", "zy"}[worker%2]) {
						tx.Put([]byte{key}, fmt.Append(nil, n+1))
					}
					return n + 1, err
				}, client.WithMaxAttempts(1))
				if err == nil {
					if _, twice := issued.LoadOrStore(n, true); twice {
						t.Errorf("two transactions committed the number %d", n)
					}
					count.Add(1)
				}
			}
		})
	}
	merge := func(t testing.TB) { mergeAtM(t, c, db) }
	split := func(t testing.TB) { c.MustCLI(t, "--keyspace", "apart", "split", "m") }
	restart := func(t testing.TB) { c.KillAll(t); c.Restart(t) }
	for _, change := range []func(testing.TB){c.WaitHealthy, merge, split, restart, merge, split} {
		change(t)
		want := count.Load() + 100
		c.Eventually(t, "transactions commit", func() error {
			if n := count.Load(); n < want {
				return fmt.Errorf("%d of %d have", n, want)
			}
			return nil
		})
	}
}

// TestOpenTransactionsAreValidated changes a key that open transactions have read, and then
// replaces the partition or the processes that know of the change. The transactions write another
// keyspace.
func TestOpenTransactionsAreValidated(t *testing.T) {
	c, backup := cluster.Start(t, 3, "--leaders", "spread"), t.TempDir()
	db, z := apart(t, c), []byte("z")
	c.MustCLI(t, "backup", backup, "--keyspace", "apart")
	for _, x := range []struct {
		name string
		do   func()
		want kv.Kind
	}{
		{"a merge", func() { mergeAtM(t, c, db) }, kv.Conflict},
		{"a split", func() { c.MustCLI(t, "--keyspace", "apart", "split", "m") }, kv.Conflict},
		{"a restart", func() { c.KillAll(t); c.Restart(t) }, kv.Conflict},
		{"a restore", func() {
			c.MustCLI(t, "keyspace", "drop", "apart", "--yes")
			c.MustCLI(t, "restore", backup, "--keyspace", "apart")
		}, kv.NotFound},
	} {
		var open []*client.Tx
		for scans := range 2 {
			tx, err := c.Client(t).Begin(t.Context())
			if err == nil {
				_, err = readAtOnce(t.Context(), t, tx.In("apart"), scans*0b1111)
			}
			if err != nil {
				t.Fatal(err)
			}
			tx.Put([]byte("result"), nil)
			open = append(open, tx)
		}
		_, err := db.Put(t.Context(), z, nil)
		if err == nil {
			_, err = db.Delete(t.Context(), z)
		}
		if err != nil {
			t.Fatal(err)
		}
		x.do()
		for _, tx := range open {
			if _, err := tx.Commit(t.Context()); kv.KindOf(err) != x.want {
				t.Errorf("after %s, the commit returned %v", x.name, err)
			}
		}
	}
}
