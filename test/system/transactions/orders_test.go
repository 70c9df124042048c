package transactions

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/orders"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestOrderEntrySurvivesKill kills and restarts the leader of a warehouse under load. Transactions
// may fail or have an unknown outcome, but the consistency conditions must hold, and no acknowledged
// order or payment may be lost.
func TestOrderEntrySurvivesKill(t *testing.T) {
	c := cluster.Start(t, 3, "--leaders", "spread")
	c.WaitHealthy(t)
	size, db := orders.Size{Warehouses: 2, Scale: 0.005}, c.Client(t).In("orders")
	ledger := &orders.Ledger{Store: orders.KV{Client: db}, Size: size}
	setup, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	if err := db.Admin().CreateKeyspace(setup, "orders", client.ByRange(size.Splits()...)); err != nil {
		t.Fatal(err)
	}
	if _, err := ledger.Store.Load(setup, size); err != nil {
		t.Fatal(err)
	}

	var completed atomic.Int64 // at warehouse 1, whose leader is killed
	var workers sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer workers.Wait()
	defer stop()
	for n := range 8 {
		workers.Go(func() {
			for terminal := size.Terminal(1, n); ctx.Err() == nil; {
				in := terminal.Next()
				// Canceling transactions would add unknown outcomes, which weaken the check.
				op, cancel := context.WithTimeout(t.Context(), cluster.Patience)
				_, err := ledger.Execute(op, in)
				cancel()
				if kv.KindOf(err) == kv.Corruption || errors.Is(err, orders.ErrUnknownItem) {
					t.Errorf("%+v: %v", in, err)
					return
				}
				if err == nil && in.Warehouse == 1 {
					completed.Add(1)
				}
			}
		})
	}
	progress := func(when string) {
		want := completed.Load() + 100
		c.Eventually(t, "transactions "+when, func() error {
			if n := completed.Load(); n < want {
				return fmt.Errorf("%d of %d have completed", n, want)
			}
			return nil
		})
	}
	progress("before the kill")
	c.Eventually(t, "kill the leader", func() error {
		p, err := db.Admin().Locate(ctx, size.Splits()[0])
		for _, n := range c.Nodes {
			if err == nil && n.ID == p.Leader {
				n.Kill(t)
				return nil
			}
		}
		return errors.Join(errors.New("the leader is unknown"), err)
	})
	progress("on two nodes")
	c.Restart(t)
	progress("after the restart")
	stop()
	workers.Wait()

	c.Eventually(t, "check the consistency conditions", func() error {
		_, problems, err := ledger.Check(t.Context())
		if len(problems) > 0 || kv.KindOf(err) == kv.Corruption {
			t.Fatalf("%q, %v", problems, err)
		}
		return err
	})
	c.Check(t)
}
