package main

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/orders"
)

// workloadOrders names the order-entry workload of package load.
const workloadOrders = "order-entry"

// costPoints compare kvd with itself, and are meant for -baseline. They cover paths that the other
// groups do not reach.
var costPoints = []point{
	spreadCost(point{
		name: "consult", title: "transactions that read 2 keys of two partitions and write one, 64 workers", workload: "tx", workers: 64,
		tx: load.TxOptions{Reads: 0.5, Cross: 1},
	}, spaceHash2),
	spreadCost(point{
		name: "hot10", title: "transactions that read and write 2 of 10 keys, 64 workers", workload: "tx", workers: 64,
		tx: load.TxOptions{Hot: "10", Cross: load.CrossAny},
	}, spaceHash16),
	spreadCost(point{name: "warehouse", title: "order entry, one warehouse, 10 workers", workload: workloadOrders, workers: 10}, spaceOrders),
	auditCost("put"),
	auditCost("get"),
}

// spreadCost completes a point that compares spread leaders with gathered ones. With -baseline, it
// therefore compares the builds with spread leaders.
func spreadCost(p point, space string) point {
	gathered := contender{label: "kvd", side: "kvd", space: space}
	p.group, p.contenders = groupCosts, []contender{gathered, gathered.spread()}
	p.comparisons = []comparison{
		{text: p.title + ": rate against gathered leaders, spread", metric: opsPerSecond, of: 1},
		{text: p.title + ": server CPU against gathered leaders, spread", metric: serverCPUMicros, of: 1},
	}
	return p
}

// auditCost returns a point that compares a cluster that writes an audit log with one that does not.
func auditCost(workload string) point {
	audited := kvdHash
	audited.label, audited.variant = "kvd, audit log", variantAudit
	return point{
		group: groupCosts, name: "audit-" + workload + "64", title: workload + "s, 64 workers, with and without --audit-log", workload: workload, workers: 64,
		contenders:  []contender{kvdHash, audited},
		comparisons: []comparison{{text: workload + "s/s with an audit log against without, 64 workers", metric: opsPerSecond, of: 1}},
	}
}

// oneWarehouse is the size of the data in spaceOrders.
func oneWarehouse(scale float64) orders.Size { return orders.Size{Warehouses: 1, Scale: scale} }

// loadWarehouse loads the rows of the order-entry workload.
func (d *benchmark) loadWarehouse(ctx context.Context, s *kvdSide, c contender) error {
	began := time.Now()
	rows, err := orders.KV{Client: s.client.In(c.space)}.Load(ctx, oneWarehouse(d.scale))
	if err != nil {
		return fmt.Errorf("%s: loading a warehouse: %w", c.side, err)
	}
	fmt.Fprintf(d.out, "  loaded %d rows into %s in %.1f s\n", rows, c.place(), time.Since(began).Seconds())
	d.loaded[c.place()] = time.Now()
	return nil
}
