package store

import (
	"context"
	"errors"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Updater runs complete transactions, as benchmarks need.
type Updater interface {
	// Update runs fn in a transaction and commits it, retrying on conflicts until ctx is done. It
	// returns an error from fn unchanged.
	Update(ctx context.Context, fn func(ctx context.Context, a Attempt) error) (Effort, error)
	// View reads keys at one timestamp. It returns one Pair per key, with Version 0 for a missing
	// key.
	View(ctx context.Context, keys [][]byte, b Bound) (kv.Timestamp, []Pair, error)
}

// Attempt is one attempt of a transaction run by Update. Writes are buffered until the commit.
type Attempt interface {
	// GetMany reads keys like View, and sees the attempt's own writes.
	GetMany(ctx context.Context, keys ...[]byte) ([]Pair, error)
	Put(key, value []byte)
}

// Effort counts the attempts of a transaction run by Update.
type Effort struct {
	Attempts int
	Aborted  int // attempts aborted by a conflict
	// Undone reports that Update failed because the last attempt also conflicted, so nothing was
	// written.
	Undone bool
}

// Update runs fn in a transaction and commits it, retrying on conflicts until ctx is done.
func (c *Client) Update(ctx context.Context, fn func(ctx context.Context, a Attempt) error) (Effort, error) {
	var own error
	done, err := c.client.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		own = fn(ctx, clientAttempt{tx})
		return own
	})
	e := Effort{Attempts: done.Stats.Attempts, Aborted: max(0, done.Stats.Attempts-1)}
	switch {
	case err == nil:
		return e, nil
	case own != nil:
		return e, own
	}
	if e.Undone = errors.Is(err, client.ErrConflict); e.Undone {
		e.Aborted = e.Attempts
	}
	return e, translate(nil, err)
}

type clientAttempt struct{ tx *client.Tx }

func (a clientAttempt) GetMany(ctx context.Context, keys ...[]byte) ([]Pair, error) {
	found, err := a.tx.GetMany(ctx, keys...)
	return pairsOf(found), translate(nil, err)
}

func (a clientAttempt) Put(key, value []byte) { a.tx.Put(key, value) }

func pairsOf(found []client.Pair) []Pair {
	all := make([]Pair, len(found))
	for i, p := range found {
		all[i] = Pair(p)
	}
	return all
}

// View reads keys at one timestamp. It returns one Pair per key, with Version 0 for a missing key.
func (c *Client) View(ctx context.Context, keys [][]byte, b Bound) (at kv.Timestamp, found []Pair, err error) {
	if b.MaxStale != 0 {
		pairs, err := c.client.GetMany(ctx, keys, b.option())
		for _, p := range pairs {
			at = max(at, p.Version)
		}
		return at, pairsOf(pairs), translate(nil, err)
	}
	var s *client.Snapshot
	read := func(ctx context.Context, snapshot *client.Snapshot) error {
		s = snapshot
		pairs, err := s.GetMany(ctx, keys...)
		found = pairsOf(pairs)
		return err
	}
	err = c.client.View(ctx, read, b.snapshotOptions()...)
	if b == (Bound{}) && kv.KindOf(err) == kv.NotFound { // the first View of a re-created keyspace fails
		err = c.client.View(ctx, read)
	}
	if err == nil {
		at = s.Timestamp() // after the view has closed, Timestamp sends no request
	}
	return at, found, translate(nil, err)
}
