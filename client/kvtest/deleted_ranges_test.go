package kvtest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

// A commit finds the keys of many deleted ranges together, also if some need several pages.
func TestManyDeletedRanges(t *testing.T) {
	t.Parallel()
	const ranges, large = 100, 1500
	nodes, ctx := kvtest.NewCluster(t, 1), t.Context()
	for name, scheme := range map[string]client.Scheme{"ranged": client.ByRange([]byte("r050/")), "hashed": client.ByHash(2)} {
		var mu sync.Mutex
		var sequential int
		var lastEnd time.Time
		c := nodes.Client(client.WithHooks(client.Hooks{RPC: func(_ context.Context, i client.RPCInfo) {
			mu.Lock()
			defer mu.Unlock()
			if !i.Start.Before(lastEnd) {
				sequential, lastEnd = sequential+1, i.Start.Add(i.Elapsed)
			}
		}})).In(name)
		if err := c.Admin().CreateKeyspace(ctx, name, scheme); err != nil {
			t.Fatal(err)
		}
		_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range ranges {
				tx.Put(fmt.Appendf(nil, "r%03d/k", i), nil)
				tx.Put(fmt.Appendf(nil, "r%03d kept", i), nil)
			}
			for i := range large {
				tx.Put(fmt.Appendf(nil, "r040/%030d", i), nil)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		sequential = 0
		mu.Unlock()
		done, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range ranges {
				tx.DeletePrefix(fmt.Appendf(nil, "r%03d/", i*37%ranges))
			}
			return nil
		})
		if err != nil || done.Stats.WrittenKeys != ranges+large {
			t.Fatalf("%s: deleted %d keys, want %d: %v", name, done.Stats.WrittenKeys, ranges+large, err)
		}
		mu.Lock()
		if sequential >= ranges {
			t.Errorf("%s: %d ranges took %d sequential requests", name, ranges, sequential)
		}
		mu.Unlock()
		if n, err := c.Count(ctx, client.All()); n != ranges || err != nil {
			t.Errorf("%s: %d keys are left, want %d: %v", name, n, ranges, err)
		}
	}
}
