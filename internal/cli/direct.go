package cli

import (
	"context"
	"iter"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/kv"
)

// direct runs the data commands outside a transaction, each as a request or commit of its own.
type direct struct{ db *client.Client }

func (d direct) Get(ctx context.Context, key []byte, b query.Bound) (client.Pair, error) {
	return d.db.Get(ctx, key, b.Option())
}

func (d direct) Scan(ctx context.Context, r query.Range) iter.Seq2[client.Pair, error] {
	return r.Scan(ctx, d.db)
}

func (d direct) Count(ctx context.Context, r query.Range) (int64, error) {
	return d.db.Count(ctx, r.Keys(), r.Options()...)
}

func (d direct) Put(ctx context.Context, key, value []byte, opts ...client.WriteOption) (client.Commit, error) {
	done, err := d.db.Put(ctx, key, value, opts...)
	return done, withKey(key, err)
}

func (d direct) Append(ctx context.Context, prefix, value []byte, opts ...client.WriteOption) (client.Commit, error) {
	return d.db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Append(prefix, value, opts...)
		return nil
	})
}

func (d direct) Delete(ctx context.Context, keys ...[]byte) (client.Commit, error) {
	if len(keys) == 1 {
		done, err := d.db.Delete(ctx, keys[0])
		return done, withKey(keys[0], err)
	}
	return d.db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for _, key := range keys {
			tx.Delete(key)
		}
		return nil
	})
}

func (d direct) CompareAndSet(
	ctx context.Context, key []byte, want kv.Expect, value []byte, opts ...client.WriteOption,
) (client.Commit, error) {
	done, err := d.db.CompareAndSet(ctx, key, opentx.Condition(want), value, opts...)
	return done, withKey(key, err)
}

// readSeveral reads keys at one timestamp, and returns that timestamp unless b has MaxStale. A missing
// key has version 0.
func readSeveral(
	ctx context.Context, db *client.Client, keys [][]byte, b query.Bound,
) (at kv.Timestamp, found []client.Pair, err error) {
	if b.MaxStale != 0 {
		found, err = db.GetMany(ctx, keys, b.Option())
		return 0, found, err
	}
	var last *client.Snapshot
	read := func(ctx context.Context, s *client.Snapshot) (err error) {
		last = s
		found, err = s.GetMany(ctx, keys...)
		return err
	}
	err = db.View(ctx, read, b.SnapshotOption())
	if b == (query.Bound{}) && kv.KindOf(err) == kv.NotFound { // the first View of a re-created keyspace fails
		err = db.View(ctx, read)
	}
	if err == nil {
		at = last.Timestamp() // after the view has closed, Timestamp sends no request
	}
	return at, found, err
}
