package kvtest_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

// TestDeadlineWithoutAQuorum: whatever else an error says, it says that the caller's deadline has passed.
func TestDeadlineWithoutAQuorum(t *testing.T) {
	cluster := kvtest.NewCluster(t, 3)
	c := cluster.Client()
	put(t, c, "k", "v")
	if err := c.Admin().CreateKeyspace(t.Context(), "default", client.ByRange()); !errors.Is(err, client.ErrKeyspaceExists) {
		t.Errorf("a second keyspace of one name: %v", err)
	}
	if _, err := c.Get(t.Context(), nil); !errors.Is(err, client.ErrInvalid) || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("an empty key: %v", err)
	}
	k := []byte("k")
	calls := map[string]func(context.Context) (any, error){
		"get":      func(ctx context.Context) (any, error) { return c.Get(ctx, k) },
		"get many": func(ctx context.Context) (any, error) { return c.GetMany(ctx, [][]byte{k, []byte("l")}) },
		"put":      func(ctx context.Context) (any, error) { return c.Put(ctx, k, k) },
		"count":    func(ctx context.Context) (any, error) { return c.Count(ctx, client.All()) },
		"snapshot": func(ctx context.Context) (any, error) { return c.Snapshot(ctx) },
		"status":   func(ctx context.Context) (any, error) { return c.Admin().Status(ctx) },
		"lease":    func(ctx context.Context) (any, error) { return c.GrantLease(ctx, time.Minute) },
		"batch":    func(ctx context.Context) (any, error) { return nil, c.Do(ctx, func(b *client.Batch) { b.Put(k, k) }) },
		"scan": func(ctx context.Context) (p any, err error) {
			for p, err = range c.Scan(ctx, client.All()) {
			}
			return p, err
		},
		"update": func(ctx context.Context) (any, error) {
			return c.Update(ctx, func(ctx context.Context, tx *client.Tx) error { return increment(ctx, tx, "n") })
		},
		"blind update": func(ctx context.Context) (any, error) {
			return c.Update(ctx, func(_ context.Context, tx *client.Tx) error { tx.Delete(k); return nil })
		},
	}
	callAll := func(when string) {
		var all sync.WaitGroup
		for name, call := range calls {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := call(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("%s, %s: %v", when, name, err)
				}
			})
		}
		all.Wait()
	}
	cluster.Kill(0)
	cluster.Kill(1)
	for _, name := range []string{"get", "status"} {
		until(t, "the last node leads nothing", func(ctx context.Context) bool {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, err := calls[name](ctx)
			return err != nil
		})
	}
	callAll("one node of three")
	cluster.Kill(2)
	calls["open"] = func(ctx context.Context) (any, error) { return client.Open(ctx, cluster.Target()) }
	callAll("no node")
}
