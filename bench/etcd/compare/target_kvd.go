package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// kvdTarget implements load.Target with kvd's Go client.
type kvdTarget struct {
	client *client.Client
	gets   []client.ReadOption
}

// staleBy implements staleReader. Any replica may serve the reads.
func (t *kvdTarget) staleBy(d time.Duration) load.Target {
	return &kvdTarget{client: t.client, gets: []client.ReadOption{client.WithBound(client.StaleBy(d))}}
}

// Describe implements load.Describer.
func (t *kvdTarget) Describe() load.Description {
	return load.Description{
		Name: "kvd", Facts: map[string]string{"keyspace": t.client.Keyspace()}, StaleReads: len(t.gets) > 0,
	}
}

// Client implements load.Native.
func (t *kvdTarget) Client() *client.Client { return t.client }

// Get implements load.Target.
func (t *kvdTarget) Get(ctx context.Context, key []byte) (load.Record, error) {
	p, err := t.client.Get(ctx, key, t.gets...)
	if errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrNoKeyspace) {
		return load.Record{}, load.ErrNotFound
	}
	return load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)}, err
}

// Put implements load.Target.
func (t *kvdTarget) Put(ctx context.Context, key, value []byte) error {
	_, err := t.client.Put(ctx, key, value)
	return err
}

// Scan implements load.Target.
func (t *kvdTarget) Scan(ctx context.Context, start, end []byte, limit int) ([]load.Record, error) {
	found := make([]load.Record, 0, limit)
	for p, err := range t.client.Scan(ctx, client.Range{Start: start, End: end}, client.Limit(limit)) {
		if err != nil {
			return nil, err
		}
		found = append(found, load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)})
	}
	return found, nil
}

// scanAll implements snapshotter.
func (t *kvdTarget) scanAll(ctx context.Context) (rows int, err error) {
	err = t.client.View(ctx, func(ctx context.Context, s *client.Snapshot) error {
		for _, err := range s.Scan(ctx, client.Range{}) {
			if err != nil {
				return err
			}
			rows++
		}
		return nil
	})
	return rows, err
}

// CompareAndSet implements load.Target.
func (t *kvdTarget) CompareAndSet(ctx context.Context, key []byte, version uint64, value []byte) error {
	want := client.Absent()
	if version != 0 {
		want = client.VersionIs(kv.Timestamp(version))
	}
	_, err := t.client.CompareAndSet(ctx, key, want, value)
	if errors.Is(err, client.ErrCAS) {
		return load.ErrConflict
	}
	return err
}

// Update implements load.Transactor.
func (t *kvdTarget) Update(ctx context.Context, fn func(ctx context.Context, tx load.Tx) error) (load.Attempts, error) {
	done, err := t.client.Update(ctx, func(ctx context.Context, tx *client.Tx) error { return fn(ctx, kvdTx{tx}) })
	took := load.Attempts{Made: done.Stats.Attempts, Aborted: max(0, done.Stats.Attempts-1)}
	if errors.Is(err, client.ErrConflict) {
		took.Aborted = took.Made
		err = fmt.Errorf("%w: %w", load.ErrConflict, err)
	}
	return took, err
}

// Transfer implements load.Transferer.
func (t *kvdTarget) Transfer(ctx context.Context, from, to []byte, amount int64) (load.Attempts, error) {
	took, err := t.Update(ctx, func(_ context.Context, tx load.Tx) error {
		tx.(kvdTx).tx.AddIf(from, client.AtLeast(amount), -amount)
		tx.(kvdTx).tx.Add(to, amount)
		return nil
	})
	if errors.Is(err, client.ErrCAS) {
		err = nil
	}
	return took, err
}

// adderTarget sends each transfer through one of several client.Adders, as that many processes would.
type adderTarget struct {
	*kvdTarget
	adders []*client.Adder
}

func (t *kvdTarget) withAdders(n int) load.Target {
	a := adderTarget{kvdTarget: t}
	for range n {
		a.adders = append(a.adders, t.client.NewAdder())
	}
	return a
}

// Transfer implements load.Transferer.
func (t adderTarget) Transfer(ctx context.Context, from, to []byte, amount int64) (load.Attempts, error) {
	done, err := t.adders[rand.IntN(len(t.adders))].Add(ctx,
		client.Addition{Key: from, Delta: -amount, If: client.AtLeast(amount)}, client.Addition{Key: to, Delta: amount})
	if errors.Is(err, client.ErrCAS) {
		err = nil
	}
	made := max(done.Stats.Attempts, 1)
	return load.Attempts{Made: made, Aborted: made - 1}, err
}

// watchAll implements watchable.
func (t *kvdTarget) watchAll(ctx context.Context, n int) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		group.Go(func() {
			for _, err := range t.client.Watch(ctx, client.All()) {
				if err != nil && ctx.Err() == nil {
					errs[i] = fmt.Errorf("the watch beside the workload failed: %w", err)
				}
			}
		})
	}
	return func() error {
		cancel()
		group.Wait()
		return errors.Join(errs...)
	}
}

// View implements load.Transactor.
func (t *kvdTarget) View(ctx context.Context, keys [][]byte, staleBy time.Duration) (at uint64, found []load.Record, err error) {
	var opts []client.SnapshotOption
	if staleBy > 0 {
		opts = append(opts, client.WithSnapshotBound(client.StaleBy(staleBy)))
	}
	var s *client.Snapshot
	err = t.client.View(ctx, func(ctx context.Context, snapshot *client.Snapshot) error {
		s = snapshot
		pairs, err := s.GetMany(ctx, keys...)
		found = recordsOf(pairs)
		return err
	}, opts...)
	if err == nil {
		at = uint64(s.Timestamp()) // inside View, this might cost a request
	}
	return at, found, err
}

// kvdTx is one attempt of a transaction.
type kvdTx struct{ tx *client.Tx }

// GetMany implements load.Tx.
func (t kvdTx) GetMany(ctx context.Context, keys ...[]byte) ([]load.Record, error) {
	found, err := t.tx.GetMany(ctx, keys...)
	return recordsOf(found), err
}

// Put implements load.Tx.
func (t kvdTx) Put(key, value []byte) { t.tx.Put(key, value) }

func recordsOf(found []client.Pair) []load.Record {
	all := make([]load.Record, len(found))
	for i, p := range found {
		all[i] = load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)}
	}
	return all
}

// kvdHashTarget maps keys to partitions. Each bucket is one partition, because buckets never split
// in these benchmarks.
type kvdHashTarget struct {
	*kvdTarget
	buckets int
}

// Partition implements load.Partitioner.
func (t *kvdHashTarget) Partition(key []byte) int { return int(kv.Bucket(key, t.buckets)) }
