package client

import (
	"context"
	"iter"
	"sync/atomic"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// Reader is what code that only reads should accept: a Tx and a Snapshot are both one.
type Reader interface {
	// Get reads one key. An absent one is ErrNotFound.
	Get(ctx context.Context, key []byte) (Pair, error)
	// GetMany reads keys: a Pair for each, in their order. That of an absent key has Version 0.
	GetMany(ctx context.Context, keys ...[]byte) ([]Pair, error)
	// Scan goes over a range in key order. An error is the last element.
	Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Pair, error]
}

var (
	_ Reader = (*Tx)(nil)
	_ Reader = (*Snapshot)(nil)
)

// Snapshot reads the whole cluster at one timestamp. It takes no locks, and nothing that others
// write can make it fail, as long as the timestamp is not older than the versions that are kept.
// Any number of goroutines may use it.
type Snapshot struct {
	*snapshotState
	keyspace string
}

// frozen is what the views of one snapshot in all keyspaces share.
type snapshotState struct {
	hooks  *Hooks
	view   *view
	drawIn context.Context // for a timestamp that is asked for before the first read
	closed atomic.Bool
}

// View runs fn with a snapshot, which is closed when fn returns; its error is returned as it is.
// The first read fixes the state: later reads see no commit that began after it had returned.
func (c *Client) View(ctx context.Context, fn func(ctx context.Context, s *Snapshot) error, opts ...SnapshotOption) (failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "view", Keyspace: c.keyspace}, nil)
	defer call.end(&failure)
	s, err := c.snapshot(ctx, opts)
	if err != nil {
		return typed(err)
	}
	defer s.end()
	return fn(ctx, s)
}

// ViewValue is View for a function that also returns a value.
func ViewValue[T any](ctx context.Context, c *Client, fn func(ctx context.Context, s *Snapshot) (T, error), opts ...SnapshotOption) (T, error) {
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

// Snapshot makes a snapshot that the caller closes. Its timestamp is drawn at once. Until it is closed
// the cluster keeps the old versions that it reads, for a day at most.
func (c *Client) Snapshot(ctx context.Context, opts ...SnapshotOption) (*Snapshot, error) {
	s, err := c.snapshot(ctx, opts)
	if err != nil {
		return nil, typed(err)
	}
	if err = s.view.releaseOnGC().draw(ctx, c.keyspace); err != nil {
		s.end()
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
	return &Snapshot{keyspace: c.keyspace, snapshotState: &snapshotState{hooks: &c.hooks, view: v, drawIn: ctx}}, nil
}

// In is the same snapshot looking at another keyspace.
func (s *Snapshot) In(keyspace string) *Snapshot {
	return &Snapshot{snapshotState: s.snapshotState, keyspace: keyspace}
}

// Timestamp is the one that is read. In View there is none until it is needed: if a read has not drawn it, this call
// does. It is 0 if that fails, and then the next read says why. After the end of View it is one at which all that was
// read was so; other keys may lack there what had been committed before. One that was asked for in View has it all.
func (s *Snapshot) Timestamp() Timestamp {
	if s.closed.Load() {
		return s.view.start()
	}
	if s.view.timestamp() == 0 {
		_ = s.view.draw(s.drawIn, s.keyspace) // a failure leaves 0
	}
	return s.view.timestamp()
}

// Close ends the snapshot; further reads are ErrTxDone. It never fails. One that is not closed
// keeps what it reads from being collected, until the garbage collector of Go finds it.
func (s *Snapshot) Close() error {
	s.end()
	return nil
}

func (f *snapshotState) end() {
	f.closed.Store(true)
	f.view.close()
}

// Get reads one key. An absent one is ErrNotFound.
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

// GetMany reads keys: a Pair for each key, in the order of the keys. That of an absent key has
// Version 0.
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
	found, err := s.view.getMany(ctx, ks, keys, kv.Age{})
	if err != nil {
		return nil, typed(err)
	}
	pairs := make([]Pair, len(keys))
	for i, k := range keys {
		pairs[i] = pairOf(k, found[i].value, found[i].version)
	}
	return pairs, nil
}

// Scan goes over a range in key order, over all partitions. An error is the last element; breaking
// off ends the scan.
func (s *Snapshot) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Pair, error] {
	return func(yield func(Pair, error) bool) {
		var failure error
		ctx, call := s.hooks.begin(ctx, CallInfo{Method: "scan", Keyspace: s.keyspace}, r.Start)
		defer call.end(&failure)
		settings := scanSettingsOf(opts)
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
			if !yield(copies.pair(q.Keyspace.UserKey(row.Key), row.Value, row.Version), nil) {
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
