package main

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/orders"
)

// The rate omits the warm-up, the drain and the background worker. A starved transaction fails, and
// its attempts count.
func TestTurnCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := entrant{workers: 2, beside: 1, worker: func(_, number int) transaction {
			return func(ctx context.Context) (int, error) {
				if number == 1 {
					<-ctx.Done()
					return 20, ctx.Err()
				}
				time.Sleep(900 * time.Millisecond)
				return 2, nil
			}
		}}
		got := contestCells([][]turnCounts{{e.run(t.Context(), 0, 3*time.Second)}, {{rate: 4, commits: 1, attempts: 1, most: 1}}})
		if want := []string{"1 against 4", "0.250", "0.250–0.250", "6 against 1", "20 against 1", "1 against 0"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	})
}

func TestExpectedSum(t *testing.T) {
	var e expectedSum
	e.add(5, nil)
	e.add(100, client.ErrConflict)
	e.add(-1, client.ErrAmbiguous)
	e.add(2, client.ErrAmbiguous)
	for sum, valid := range map[int64]bool{3: false, 4: true, 7: true, 8: false} {
		if err := e.check("key", sum); (err == nil) != valid {
			t.Errorf("sum %d: %v", sum, err)
		}
	}
}

func TestPostgresOrders(t *testing.T) {
	ctx, store := t.Context(), postgresOrders{&postgresTarget{pool: startServer(t).pool}}
	r, e := &contestRun{benchmark: &benchmark{out: io.Discard}}, &entrant{}
	if _, err := r.loadOrders(ctx, e, store, orders.Size{Warehouses: 2, Scale: 0.001}); err != nil {
		t.Fatal(err)
	}
	if err := e.check(ctx); err != nil {
		t.Error(err)
	}
	if _, err := store.pool.Exec(ctx, sqlPayWarehouse, 1, 1); err != nil || e.check(ctx) == nil {
		t.Errorf("the check missed a partial payment (%v)", err)
	}
}
