package client

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Reader is the interface for code that only reads. Both Tx and Snapshot implement it.
type Reader interface {
	// Get reads one key. It returns ErrNotFound if the key does not exist.
	Get(ctx context.Context, key []byte) (Pair, error)
	// GetMany returns a Pair for each key, in the order of keys. The Pair of a missing key has
	// Version 0.
	GetMany(ctx context.Context, keys ...[]byte) ([]Pair, error)
	// Scan iterates over a range in key order. An error is yielded as the last element.
	Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Pair, error]
}

var (
	_ Reader = (*Tx)(nil)
	_ Reader = (*Snapshot)(nil)
)

// Snapshot is a read-only view of the whole cluster at one timestamp. It takes no locks, and
// concurrent writes never make it fail as long as the versions at its timestamp are retained. It is
// safe for concurrent use.
type Snapshot struct {
	*snapshotState
	keyspace string
}

// snapshotState is shared by the handles of one snapshot in all keyspaces.
type snapshotState struct {
	hooks  *Hooks
	view   *view
	drawIn context.Context // context for the request that Snapshot.Timestamp may send
	closed atomic.Bool
}

// View runs fn with a snapshot, closes the snapshot, and returns fn's error unchanged. The first
// read fixes the state: later reads see no commit that began after the first read returned.
func (c *Client) View(
	ctx context.Context, fn func(ctx context.Context, s *Snapshot) error, opts ...SnapshotOption,
) (failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "view", Keyspace: c.keyspace}, nil)
	defer call.end(&failure)
	s, err := c.snapshot(ctx, opts)
	if err != nil {
		return typed(err)
	}
	defer s.end()
	return fn(ctx, s)
}

// ViewValue is like View, for a function that also returns a value.
func ViewValue[T any](
	ctx context.Context, c *Client, fn func(ctx context.Context, s *Snapshot) (T, error), opts ...SnapshotOption,
) (T, error) {
	var value, zero T
	err := c.View(ctx, func(ctx context.Context, s *Snapshot) (err error) {
		value, err = fn(ctx, s)
		return err
	}, opts...)
	if err != nil {
		return zero, err
	}
	return value, nil
}

// Snapshot opens a snapshot and fixes its timestamp immediately. The caller must close it. Until
// then, the cluster retains the old versions that it needs, for at most a day.
func (c *Client) Snapshot(ctx context.Context, opts ...SnapshotOption) (*Snapshot, error) {
	s, err := c.snapshot(ctx, opts)
	if err != nil {
		return nil, typed(err)
	}
	// Bind the keyspace even if the timestamp is given, in which case the first read reports a failure.
	ks, err := s.view.releaseOnGC().keyspace(ctx, c.keyspace)
	if err == nil || s.view.stale {
		err = s.view.fixTimestamp(ctx, c.keyspace)
	}
	if err != nil {
		s.end()
		if c.recreated(ctx, ks, err) {
			return c.Snapshot(ctx, opts...)
		}
		return nil, typed(err)
	}
	return s, nil
}

func (c *Client) snapshot(ctx context.Context, opts []SnapshotOption) (*Snapshot, *kv.Error) {
	var b FixedBound
	for _, o := range opts {
		o(&b)
	}
	at, err := c.resolve(ctx, b)
	if err != nil {
		return nil, err
	}
	v := newView(c, nil, at)
	v.stale = at != 0
	v.opened = c.router.Keyspaces()
	return &Snapshot{keyspace: c.keyspace, snapshotState: &snapshotState{hooks: &c.hooks, view: v, drawIn: ctx}}, nil
}

// snapshotFor opens a snapshot for a call that takes several reads, and removes the bound from its
// settings. A bound on staleness becomes the newest timestamp that the client has observed.
func (c *Client) snapshotFor(ctx context.Context, s *scanSettings) (*Snapshot, *kv.Error) {
	from, err := c.from(ctx, s.bound)
	if err != nil {
		return nil, err
	}
	if from.Stale.NotBefore != 0 {
		ks, err := c.ownKeyspace(ctx)
		if err != nil {
			return nil, err
		}
		observed, _ := c.router.Observed()
		from.At = max(from.Stale.NotBefore, observed, ks.Recreated)
	}
	s.bound = anyBound{}
	return c.snapshot(ctx, []SnapshotOption{WithSnapshotBound(FixedBound{at: from.At})})
}

// In returns a handle to the same snapshot for another keyspace.
func (s *Snapshot) In(keyspace string) *Snapshot {
	return &Snapshot{snapshotState: s.snapshotState, keyspace: keyspace}
}

// Timestamp returns the snapshot's read timestamp. A snapshot in View has none until one is needed,
// so Timestamp may send a request to obtain it. If that fails, it returns 0, and the next read
// reports the error.
//
// After View has returned, the result is a timestamp at which all the keys that were read had the
// values seen. Other keys may lack earlier commits at that timestamp. To get a timestamp that
// includes all earlier commits, call Timestamp inside View.
func (s *Snapshot) Timestamp() Timestamp {
	if s.closed.Load() {
		return s.view.start()
	}
	if s.view.timestamp() == 0 {
		_ = s.view.fixTimestamp(s.drawIn, s.keyspace) // on failure, the timestamp stays 0
	}
	return s.view.timestamp()
}

// Close releases the snapshot, after which reads return ErrTxDone. It never fails. A snapshot that
// is not closed keeps the cluster from deleting old versions until Go's garbage collector reclaims
// it.
func (s *Snapshot) Close() error {
	s.end()
	return nil
}

func (f *snapshotState) end() {
	f.closed.Store(true)
	f.view.close()
}

// Get reads one key. It returns ErrNotFound if the key does not exist.
func (s *Snapshot) Get(ctx context.Context, key []byte) (_ Pair, failure error) {
	ctx, call := s.hooks.begin(ctx, CallInfo{Method: "get", Keyspace: s.keyspace}, key)
	defer call.end(&failure)
	pairs, err := s.get(ctx, key)
	if err != nil {
		return Pair{}, err
	}
	if pairs[0].Version == 0 {
		return Pair{}, ErrNotFound
	}
	return pairs[0], nil
}

// GetMany returns a Pair for each key, in the order of keys. The Pair of a missing key has Version
// 0.
func (s *Snapshot) GetMany(ctx context.Context, keys ...[]byte) (_ []Pair, failure error) {
	ctx, call := s.hooks.begin(ctx, CallInfo{Method: "get_many", Keyspace: s.keyspace, Size: len(keys)}, nil)
	defer call.end(&failure)
	return s.get(ctx, keys...)
}

func (s *Snapshot) get(ctx context.Context, keys ...[]byte) ([]Pair, error) {
	for _, k := range keys {
		if err := checkKey(k); err != nil {
			return nil, typed(err)
		}
	}
	switch {
	case s.closed.Load():
		return nil, ErrTxDone
	case len(keys) == 0:
		return nil, nil
	}
	ks, err := s.view.keyspace(ctx, s.keyspace)
	if err != nil {
		return nil, typed(err)
	}
	found, err := s.view.getMany(ctx, ks, keys, forUpdate{})
	if err != nil {
		return nil, typed(err)
	}
	pairs := make([]Pair, len(keys))
	for i, k := range keys {
		pairs[i] = pairOf(k, found[i].value, found[i].version)
	}
	return pairs, nil
}

// Scan iterates over a range in key order, across all partitions. An error is yielded as the last
// element. Breaking out of the loop ends the scan.
func (s *Snapshot) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Pair, error] {
	r, opts = r.clone(), slices.Clone(opts)
	return func(yield func(Pair, error) bool) {
		var failure error
		ctx, call := s.hooks.begin(ctx, CallInfo{Method: "scan", Keyspace: s.keyspace}, r.Start)
		defer call.end(&failure)
		settings := scanSettingsOf(opts)
		settings.borrow = true
		if s.closed.Load() {
			failure = ErrTxDone
			yield(Pair{}, failure)
			return
		}
		q, err := s.query(ctx, r, &settings)
		var found *rows
		if err == nil {
			found, err = s.view.scan(ctx, q)
		}
		if err != nil {
			failure = typed(err)
			yield(Pair{}, failure)
			return
		}
		defer found.close()
		var copies arena
		for found.more {
			row := found.next
			if !yield(copies.row(&q.Keyspace, &row), nil) {
				return
			}
			if err = found.advance(); err != nil {
				failure = typed(err)
				yield(Pair{}, failure)
			}
		}
	}
}

func (s *Snapshot) query(ctx context.Context, r Range, settings *scanSettings) (router.ScanQuery, *kv.Error) {
	ks, err := s.view.keyspace(ctx, s.keyspace)
	if err != nil {
		return router.ScanQuery{}, err
	}
	return queryOf(ks, r, settings)
}
