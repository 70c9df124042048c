package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// A large store is filled by transactions of many puts, so that loading takes minutes instead of
// hours.
const (
	fillWorkers  = 16
	fillBytesMax = 512 << 10 // per transaction
	fillOpsMax   = 100
)

// fill writes the objects numbered [from, to), in the key and value format of package load.
func (t *etcdPool) fill(ctx context.Context, from, to, bytes int) error {
	each := max(1, min(fillOpsMax, fillBytesMax/bytes))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var all sync.WaitGroup
	for range fillWorkers {
		all.Go(func() {
			for ctx.Err() == nil {
				first := from + int(next.Add(int64(each))) - each
				if first >= to {
					return
				}
				if err := t.putObjects(ctx, first, min(first+each, to), bytes); err != nil {
					cancel(fmt.Errorf("writing the batch at object %d: %w", first, err))
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

func (t *etcdPool) putObjects(ctx context.Context, from, to, bytes int) error {
	var puts []clientv3.Op
	stamp := load.Stamp{Run: uint64(time.Now().UnixNano())}
	for i := from; i < to; i++ {
		stamp.Sequence = uint64(i) + 1
		key := ycsb.AppendKey(nil, uint64(i), ycsb.Ordered)
		puts = append(puts, clientv3.OpPut(string(key), string(load.AppendValue(nil, key, stamp, bytes))))
	}
	_, err := t.one().client.Txn(ctx).Then(puts...).Commit()
	return err
}
