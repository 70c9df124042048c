package store

import (
	"context"

	"github.com/kvd-db/kvd/client"
)

// Contender is a Tx with the calls for contended keys, which are those of client.Tx.
type Contender interface {
	GetForUpdate(ctx context.Context, key []byte) (Pair, error)
	AddIf(key []byte, want client.Expect, delta int64)
}

func (t clientTx) GetForUpdate(ctx context.Context, key []byte) (Pair, error) {
	p, err := t.tx.GetForUpdate(ctx, key)
	return Pair(p), translate(key, err)
}

func (t clientTx) AddIf(key []byte, want client.Expect, delta int64) { t.tx.AddIf(key, want, delta) }

// AddIf is like Add, but fails unless the key meets a condition. l is zero for a permanent key.
func (c *Client) AddIf(ctx context.Context, key []byte, want client.Expect, delta int64, l Lifetime) (int64, Commit, error) {
	opts := []client.WriteOption{client.If(want)}
	if l != (Lifetime{}) {
		opts = append(opts, l.options()...)
	}
	n, d, err := c.client.Add(ctx, key, delta, opts...)
	return n, commitOf(d), translate(key, err)
}

type priorityKey struct{}

// WithPriority returns a context in which Client.Begin gives its transaction a priority.
func WithPriority(ctx context.Context, p client.Priority) context.Context {
	return context.WithValue(ctx, priorityKey{}, p)
}
