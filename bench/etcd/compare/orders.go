package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load/orders"
	"github.com/kvd-db/kvd/kv"
)

var orderRows = []contest{
	orderEntry("one", "One warehouse, 10 workers", 1, 10, false),
	orderEntry("four", "Four warehouses, 40 workers", 4, 40, false),
	orderEntry("ten", "Ten warehouses, 40 workers", 10, 40, false),
	orderEntry("one-spread", "One warehouse, spread", 1, 10, true),
	orderEntry("four-spread", "Four warehouses, spread", 4, 40, true),
}

// orderEntry returns a row on a default range keyspace. If spread is set, the items and each warehouse have
// a partition instead.
func orderEntry(name, title string, warehouses, workers int, spread bool) contest {
	return contest{name, title, spread, func(ctx context.Context, r *contestRun) ([]entrant, error) {
		size, space := orders.Size{Warehouses: warehouses, Scale: r.scale}, "orders-"+name
		scheme := client.ByRange()
		if spread {
			scheme = client.ByRange(size.Splits()...)
		}
		if err := r.native.client.Admin().CreateKeyspace(ctx, space, scheme); err != nil {
			return nil, err
		}
		all := []entrant{{label: "kvd", space: space, workers: workers}, {label: "postgres", workers: workers}}
		got, err := r.loadOrders(ctx, &all[0], &kvdOrders{KV: orders.KV{Client: r.native.client.In(space)}, handles: r.handles}, size)
		if err != nil || r.sql == nil {
			return all[:1], err
		}
		want, err := r.loadOrders(ctx, &all[1], postgresOrders{&postgresTarget{pool: r.sql.pool}}, size)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("the same transactions returned %v on kvd, and %v on PostgreSQL", got, want)
		}
		return all, err
	}}
}

// kvdOrders sends transactions through several clients in turn.
type kvdOrders struct {
	orders.KV
	handles []*client.Client
	sent    atomic.Int64
}

// Execute implements orders.Store.
func (s *kvdOrders) Execute(ctx context.Context, in orders.Input) (orders.Result, error) {
	return orders.KV{Client: s.handles[s.sent.Add(1)%clientHandles].In(s.Client.Keyspace())}.Execute(ctx, in)
}

// comparedOutputs is the number of serial transactions that show that both systems do the same work.
const comparedOutputs = 200

// loadOrders loads a store and makes e use it. It returns the outputs of the first transactions.
func (r *contestRun) loadOrders(ctx context.Context, e *entrant, store orders.Store, size orders.Size) (outputs []int, _ error) {
	began := time.Now()
	rows, err := store.Load(ctx, size)
	if err != nil {
		return nil, fmt.Errorf("loading %s: %w", e.label, err)
	}
	fmt.Fprintf(r.out, "  loaded %d rows (%v) into %s in %.1f s\n", rows, size, e.label, time.Since(began).Seconds())
	ledger := &orders.Ledger{Store: store, Size: size}
	e.worker = func(round, number int) transaction {
		terminal := size.Terminal(uint64(round)+1, number)
		return func(ctx context.Context) (int, error) {
			result, err := ledger.Execute(ctx, terminal.Next())
			return result.Attempts, err
		}
	}
	e.check = func(ctx context.Context) error {
		_, problems, err := ledger.Check(ctx)
		if len(problems) > 0 {
			return kv.Errorf(kv.Corruption, "%s (the first of %d violations)", problems[0], len(problems))
		}
		return err
	}
	for terminal := size.Terminal(0, 0); len(outputs) < comparedOutputs; {
		result, err := ledger.Execute(ctx, terminal.Next())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.label, err)
		}
		outputs = append(outputs, result.Output)
	}
	return outputs, nil
}
