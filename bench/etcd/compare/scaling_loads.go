package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/orders"
	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

const (
	scalingKeys       = 20 * scalingNodes * workersPerNode // keys under load
	scalingValueBytes = 100
	scalingBatch      = 96 // keys per request; etcd allows 128
	transfersName     = "Transfers"
)

// scalingWorkloads lists the workloads of -scaling. Each loads its data, and returns its clients.
var scalingWorkloads = []struct {
	name    string
	native  bool // it needs kvd's client
	prepare func(ctx context.Context, s side, nodes int) (entrant, error)
}{
	{"YCSB A", false, uniformMix(0.5)},
	{"YCSB B", false, uniformMix(0.95)},
	{transfersName, false, func(ctx context.Context, s side, nodes int) (entrant, error) {
		return disjointTransfers(ctx, s.target(scalingSpace), scalingKeys, nodes*workersPerNode)
	}},
	{"Order entry", true, func(ctx context.Context, s side, nodes int) (entrant, error) {
		c, size := s.(*kvdSide).client.In("orders"), orders.Size{Warehouses: 2 * nodes, Scale: 0.01}
		e := entrant{label: "kvd", workers: 4 * size.Warehouses}
		err := c.Admin().CreateKeyspace(ctx, c.Keyspace(), client.ByRange(size.Splits()...))
		if err == nil {
			_, err = (&contestRun{benchmark: &benchmark{out: io.Discard}}).loadOrders(ctx, &e, orders.KV{Client: c}, size)
		}
		return e, err
	}},
}

func scalingKey(n int) []byte { return ycsb.AppendKey(nil, uint64(n), ycsb.Ordered) }

// putKeys writes the first count keys, which must be a multiple of scalingBatch.
func putKeys(ctx context.Context, t load.Target, count int, value func(key []byte) []byte) error {
	return inParallel(ctx, count/scalingBatch, 8, func(ctx context.Context, batch int) error {
		_, err := t.(load.Transactor).Update(ctx, func(_ context.Context, tx load.Tx) error {
			for i := range scalingBatch {
				key := scalingKey(batch*scalingBatch + i)
				tx.Put(key, value(key))
			}
			return nil
		})
		return err
	})
}

// checkKeys passes each of the keys under load to check.
func checkKeys(ctx context.Context, t load.Target, check func(load.Record) error) error {
	keys := make([][]byte, scalingKeys)
	for i := range keys {
		keys[i] = scalingKey(i)
	}
	for batch := range slices.Chunk(keys, scalingBatch) {
		_, found, err := t.(load.Transactor).View(ctx, batch, 0)
		for i := 0; i < len(found) && err == nil; i++ {
			err = check(found[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// uniformMix returns a workload with the given fraction of gets, and otherwise puts.
func uniformMix(gets float64) func(context.Context, side, int) (entrant, error) {
	value := func(key []byte) []byte {
		return load.AppendValue(nil, key, load.Stamp{Sequence: rand.Uint64()}, scalingValueBytes)
	}
	valid := func(r load.Record) error {
		_, err := load.CheckValue(r.Key, r.Value)
		return err
	}
	return func(ctx context.Context, s side, nodes int) (entrant, error) {
		t := s.target(scalingSpace)
		operate := func(ctx context.Context) (int, error) {
			key := scalingKey(rand.IntN(scalingKeys))
			if rand.Float64() >= gets {
				return 1, t.Put(ctx, key, value(key))
			}
			_, err := t.Get(ctx, key)
			return 1, err
		}
		return entrant{
			workers: nodes * workersPerNode, worker: func(int, int) transaction { return operate },
			check: func(ctx context.Context) error { return checkKeys(ctx, t, valid) },
		}, putKeys(ctx, t, scalingKeys, value)
	}
}

// disjointTransfers loads accounts, and returns workers that transfer between the first scalingKeys
// of them. Each worker has its own accounts, spread over that whole range. So transactions never
// conflict, and a worker can check every balance that it reads.
func disjointTransfers(ctx context.Context, t load.Target, accounts, workers int) (entrant, error) {
	worker := func(_, number int) transaction {
		known, own := map[int]int{}, scalingKeys/workers
		return func(ctx context.Context) (int, error) {
			first := rand.IntN(own)
			pair := [2]int{number + first*workers, number + (first+1+rand.IntN(own-1))%own*workers}
			var after [2]int
			took, err := t.(load.Transactor).Update(ctx, func(ctx context.Context, tx load.Tx) error {
				found, err := tx.GetMany(ctx, scalingKey(pair[0]), scalingKey(pair[1]))
				if err != nil {
					return err
				}
				for i, r := range found {
					balance, err := strconv.Atoi(string(r.Value))
					if want, ok := known[pair[i]]; err != nil || ok && balance != want {
						return kv.Errorf(kv.Corruption, "account %d holds %q instead of %d", pair[i], r.Value, want)
					}
					after[i] = balance + 2*i - 1
					tx.Put(scalingKey(pair[i]), []byte(strconv.Itoa(after[i])))
				}
				return nil
			})
			if known[pair[0]], known[pair[1]] = after[0], after[1]; err != nil {
				clear(known) // the outcome may be unknown
			}
			return took.Made, err
		}
	}
	check := func(ctx context.Context) error {
		sum := 0
		err := checkKeys(ctx, t, func(r load.Record) error {
			balance, err := strconv.Atoi(string(r.Value))
			sum += balance
			return err
		})
		if err == nil && sum != 0 {
			return fmt.Errorf("the balances add up to %d instead of 0", sum)
		}
		return err
	}
	return entrant{workers: workers, worker: worker, check: check}, putKeys(ctx, t, accounts, func([]byte) []byte { return []byte("0") })
}
