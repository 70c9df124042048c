package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// benchTarget adapts a store to the interfaces of package load.
type benchTarget struct {
	store       store.Store
	description load.Description
	keyspace    kv.Keyspace
	starts      []kv.Key // start keys of the partitions when the target was created
}

// newBenchTarget returns a target for a keyspace. It fetches the topology to describe the cluster
// in the result.
func newBenchTarget(ctx context.Context, s store.Store, target, keyspace string) (*benchTarget, error) {
	if keyspace == "" {
		keyspace = "default"
	}
	t, err := s.Topology(ctx, keyspace)
	if err != nil {
		return nil, err
	}
	if len(t.Keyspaces) == 0 {
		return nil, kv.Errorf(kv.NotFound, "keyspace %q does not exist; run kvcli keyspace list to see the keyspaces", keyspace)
	}
	if t.Keyspaces[0].Scheme == kv.SchemeRevisioned {
		return nil, kv.Errorf(kv.Invalid, "keyspace %q is revisioned: use an etcd benchmark to measure it", keyspace)
	}
	nodes := slices.DeleteFunc(slices.Clone(t.Nodes), func(n kv.NodeInfo) bool { return n.Replaced })
	replicas := 0
	var starts []kv.Key
	for _, p := range t.Partitions {
		replicas = max(replicas, len(p.Descriptor.Replicas))
		starts = append(starts, p.Descriptor.Span.Start)
	}
	slices.SortFunc(starts, func(a, b kv.Key) int { return bytes.Compare(a, b) })
	return &benchTarget{store: s, keyspace: t.Keyspaces[0], starts: starts, description: load.Description{Name: "kvd", Facts: map[string]string{
		"target": target, "keyspace": keyspace, "scheme": t.Keyspaces[0].Scheme.String(),
		"nodes": fmt.Sprint(len(nodes)), "partitions": fmt.Sprint(len(t.Partitions)), "replicas": fmt.Sprint(replicas),
	}}}, nil
}

func (b *benchTarget) Describe() load.Description { return b.description }

// Client implements load.Native.
func (b *benchTarget) Client() *client.Client { return store.Native(b.store) }

func (b *benchTarget) Get(ctx context.Context, key []byte) (load.Record, error) {
	p, err := b.store.Get(ctx, key, store.Bound{})
	var e *kv.Error
	if errors.As(err, &e) && e.Kind == kv.NotFound && e.Key != nil {
		return load.Record{}, load.ErrNotFound
	}
	return load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)}, err
}

func (b *benchTarget) Put(ctx context.Context, key, value []byte) error {
	_, err := b.store.Put(ctx, key, value)
	return err
}

func (b *benchTarget) Scan(ctx context.Context, start, end []byte, limit int) ([]load.Record, error) {
	var found []load.Record
	for p, err := range b.store.Scan(ctx, store.Range{Start: start, End: end, Limit: limit}) {
		if err != nil {
			return nil, err
		}
		found = append(found, load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)})
	}
	return found, nil
}

func (b *benchTarget) CompareAndSet(ctx context.Context, key []byte, version uint64, value []byte) error {
	want := kv.Expect{Kind: kv.ExpectVersion, Version: kv.Timestamp(version)}
	if version == 0 {
		want = kv.Expect{Kind: kv.ExpectAbsent}
	}
	_, err := b.store.CompareAndSet(ctx, key, want, value)
	if kv.KindOf(err) == kv.Expectation {
		return load.ErrConflict
	}
	return err
}

// Partition implements load.Partitioner. It returns the index, in key order, of the partition that
// contained key when the target was created.
func (b *benchTarget) Partition(key []byte) int {
	full := b.keyspace.FullKey(key)
	after, _ := slices.BinarySearchFunc(b.starts, full, func(start, k kv.Key) int {
		if bytes.Compare(start, k) <= 0 {
			return -1
		}
		return 1
	})
	return max(0, after-1)
}

func (b *benchTarget) Update(ctx context.Context, fn func(ctx context.Context, tx load.Tx) error) (load.Attempts, error) {
	e, err := b.store.Update(ctx, func(ctx context.Context, a store.Attempt) error { return fn(ctx, benchTx{a}) })
	if e.Undone {
		err = fmt.Errorf("%w: %w", load.ErrConflict, err)
	}
	return load.Attempts{Made: e.Attempts, Aborted: e.Aborted}, err
}

func (b *benchTarget) View(ctx context.Context, keys [][]byte, staleBy time.Duration) (uint64, []load.Record, error) {
	at, found, err := b.store.View(ctx, keys, store.Bound{StaleBy: staleBy})
	return uint64(at), recordsOf(found), err
}

// benchTx adapts one transaction attempt to load.Tx.
type benchTx struct{ attempt store.Attempt }

func (t benchTx) GetMany(ctx context.Context, keys ...[]byte) ([]load.Record, error) {
	found, err := t.attempt.GetMany(ctx, keys...)
	return recordsOf(found), err
}

func (t benchTx) Put(key, value []byte) { t.attempt.Put(key, value) }

func recordsOf(found []store.Pair) []load.Record {
	all := make([]load.Record, len(found))
	for i, p := range found {
		all[i] = load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)}
	}
	return all
}
