package transactions

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/orders"
	"github.com/kvd-db/kvd/test/cluster"
)

var baseline = flag.String("baseline", "", "the kvd binary with which BenchmarkAgainstBaseline compares")

type operation func(context.Context) (client.Commit, error)

// BenchmarkAgainstBaseline prints the throughput and the costs of transactions, divided by those of
// another build. The two clusters take turns.
func BenchmarkAgainstBaseline(b *testing.B) {
	if *baseline == "" {
		b.Skip("it needs -baseline")
	}
	small := cluster.SmallFlags
	cluster.SmallFlags = nil // measure the default settings
	defer func() { cluster.SmallFlags = small }()
	var sides [2]*cluster.Cluster
	for i, program := range []string{"", *baseline} {
		sides[i] = cluster.New(b, 3, "--leaders", "spread")
		for _, n := range sides[i].Nodes {
			n.KVD = program
		}
		sides[i].Restart(b)
	}
	for i, w := range []struct {
		name    string
		prepare func(*testing.B, *cluster.Cluster) operation
	}{
		{"Read one partition, write another", consultations},
		{"Order entry, one warehouse", orderEntry},
		{"Read and write two of ten keys", hotPairs},
	} {
		b.Run(w.name, func(b *testing.B) {
			compare(b, sides, [2]operation{w.prepare(b, sides[0]), w.prepare(b, sides[1])}, i)
		})
	}
}

// slice is how long one cluster works before the other does. A shared machine changes its speed within
// seconds, so longer turns would not meet the same conditions.
const slice = 500 * time.Millisecond

func compare(b *testing.B, sides [2]*cluster.Cluster, do [2]operation, row int) {
	ratios := map[string][]float64{}
	for round := -1; round < costRounds; round++ { // the first round warms up
		ours := beginMeasuring(b, sides[0], fmt.Sprint("new", row, "_", round), 2**costTurn)
		theirs := beginMeasuring(b, sides[1], fmt.Sprint("old", row, "_", round), 2**costTurn)
		for ours.took < *costTurn {
			ours.run(do[0], slice)
			theirs.run(do[1], slice)
		}
		reference := theirs.costs()
		for metric, cost := range ours.costs() {
			ratios[metric] = append(ratios[metric], cost/reference[metric])
		}
	}
	for _, metric := range []string{"rate", "process_cpu_seconds_total", "kvd_log_entries_total", "kvd_engine_writes_total"} {
		r := slices.Sorted(slices.Values(ratios[metric][1:]))
		fmt.Printf("| %.2f (%.2f–%.2f) ", r[costRounds/2], r[0], r[costRounds-1])
	}
	fmt.Println("|")
}

func consultations(b *testing.B, c *cluster.Cluster) operation {
	db, value := apart(b, c), make([]byte, 100)
	if _, err := db.Update(b.Context(), func(_ context.Context, tx *client.Tx) error {
		for i := range costKeys {
			tx.Put(fmt.Append(nil, "z", i), value)
		}
		return nil
	}); err != nil {
		b.Fatal(err)
	}
	return func(ctx context.Context) (client.Commit, error) {
		return db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			p, err := tx.Get(ctx, fmt.Append(nil, "z", rand.IntN(costKeys)))
			tx.Put(fmt.Append(nil, "a", rand.IntN(costKeys)), p.Value)
			return err
		})
	}
}

// hotPairs measures contention across partitions.
func hotPairs(b *testing.B, c *cluster.Cluster) operation {
	db := c.Client(b).In("hot")
	if err := db.Admin().CreateKeyspace(b.Context(), "hot", client.ByHash(16)); err != nil {
		b.Fatal(err)
	}
	return func(ctx context.Context) (client.Commit, error) {
		pair := rand.Perm(10)[:2]
		return db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			for _, i := range pair {
				key := fmt.Append(nil, "hot", i)
				if _, err := tx.Get(ctx, key); err != nil && !errors.Is(err, client.ErrNotFound) {
					return err
				}
				tx.Put(key, key)
			}
			return nil
		})
	}
}

// orderEntry loads one warehouse at full scale. Its operation waits for one of ten terminals.
func orderEntry(b *testing.B, c *cluster.Cluster) operation {
	size, db := orders.Size{Warehouses: 1, Scale: 1}, c.Client(b).In("orders")
	ledger := &orders.Ledger{Store: orders.KV{Client: db}, Size: size}
	if err := db.Admin().CreateKeyspace(b.Context(), "orders", client.ByRange(size.Splits()...)); err != nil {
		b.Fatal(err)
	}
	if _, err := ledger.Store.Load(b.Context(), size); err != nil {
		b.Fatal(err)
	}
	separate(b, c, db)
	terminals := make(chan *orders.Terminal, 10)
	for n := range cap(terminals) {
		terminals <- size.Terminal(1, n)
	}
	return func(ctx context.Context) (client.Commit, error) {
		terminal := <-terminals
		defer func() { terminals <- terminal }()
		_, err := ledger.Execute(ctx, terminal.Next())
		return client.Commit{}, err
	}
}
