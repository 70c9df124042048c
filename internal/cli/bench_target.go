package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// benchTarget adapts a client to the interfaces of package load.
type benchTarget struct {
	db          *client.Client
	description load.Description
	keyspace    kv.Keyspace
	starts      []kv.Key // start keys of the partitions when the target was created
}

// newBenchTarget returns a target for a keyspace. It fetches the topology to describe the cluster
// in the result.
func newBenchTarget(ctx context.Context, db *client.Client, target, keyspace string) (*benchTarget, error) {
	if keyspace == "" {
		keyspace = "default"
	}
	t, err := db.Admin().Topology(ctx, keyspace)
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
	description := load.Description{Name: "kvd", Facts: map[string]string{
		"target": target, "keyspace": keyspace, "scheme": t.Keyspaces[0].Scheme.String(),
		"nodes": fmt.Sprint(len(nodes)), "partitions": fmt.Sprint(len(t.Partitions)), "replicas": fmt.Sprint(replicas),
	}}
	return &benchTarget{db: db, keyspace: t.Keyspaces[0], starts: starts, description: description}, nil
}

func (b *benchTarget) Describe() load.Description { return b.description }

// Client implements load.Native.
func (b *benchTarget) Client() *client.Client { return b.db }

func (b *benchTarget) Get(ctx context.Context, key []byte) (load.Record, error) {
	p, err := b.db.Get(ctx, key)
	if errors.Is(err, client.ErrNotFound) {
		return load.Record{}, load.ErrNotFound
	}
	return load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)}, benchError(err)
}

func (b *benchTarget) Put(ctx context.Context, key, value []byte) error {
	_, err := b.db.Put(ctx, key, value)
	return benchError(err)
}

func (b *benchTarget) Scan(ctx context.Context, start, end []byte, limit int) ([]load.Record, error) {
	var found []load.Record
	for p, err := range (query.Range{Start: start, End: end, Limit: limit}).Scan(ctx, b.db) {
		if err != nil {
			return nil, benchError(err)
		}
		found = append(found, load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)})
	}
	return found, nil
}

// Count implements load.Counter.
func (b *benchTarget) Count(ctx context.Context, start, end []byte) (int64, error) {
	n, err := b.db.Count(ctx, client.Range{Start: start, End: end})
	return n, benchError(err)
}

func (b *benchTarget) CompareAndSet(ctx context.Context, key []byte, version uint64, value []byte) error {
	want := client.Absent()
	if version != 0 {
		want = client.VersionIs(kv.Timestamp(version))
	}
	_, err := b.db.CompareAndSet(ctx, key, want, value)
	if kv.KindOf(err) == kv.Expectation {
		return load.ErrConflict
	}
	return benchError(err)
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

func (b *benchTarget) Update(
	ctx context.Context, fn func(ctx context.Context, tx load.Tx) error,
) (load.Attempts, error) {
	var own error // the result of the last call of fn
	done, err := b.db.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		own = fn(ctx, benchTx{tx})
		return own
	})
	a := load.Attempts{Made: done.Stats.Attempts, Aborted: max(0, done.Stats.Attempts-1)}
	switch {
	case err != nil && own != nil:
		return a, own
	case errors.Is(err, client.ErrConflict):
		a.Aborted = a.Made
		return a, fmt.Errorf("%w: %w", load.ErrConflict, benchError(err))
	}
	return a, benchError(err)
}

func (b *benchTarget) View(ctx context.Context, keys [][]byte, staleBy time.Duration) (uint64, []load.Record, error) {
	at, found, err := readSeveral(ctx, b.db, keys, query.Bound{StaleBy: staleBy})
	return uint64(at), recordsOf(found), benchError(err)
}

// benchTx adapts one transaction attempt to load.Tx.
type benchTx struct{ attempt *client.Tx }

func (t benchTx) GetMany(ctx context.Context, keys ...[]byte) ([]load.Record, error) {
	found, err := t.attempt.GetMany(ctx, keys...)
	return recordsOf(found), benchError(err)
}

func (t benchTx) Put(key, value []byte) { t.attempt.Put(key, value) }

func recordsOf(found []client.Pair) []load.Record {
	all := make([]load.Record, len(found))
	for i, p := range found {
		all[i] = load.Record{Key: p.Key, Value: p.Value, Version: uint64(p.Version)}
	}
	return all
}

// benchError reduces an error to its kind and message. A client's error can also match a context's error,
// and package load would then count a write with an unknown outcome as a timeout.
func benchError(err error) error {
	if err == nil {
		return nil
	}
	return translate(err)
}
