package client

import (
	"context"
	"iter"
)

// Peek returns a Reader whose reads do not conflict. It sees the same state as the transaction,
// including the transaction's own writes, but the commit does not check that what it read is
// unchanged. FoundationDB calls these snapshot reads.
//
// Such reads are not serializable. Use them to choose among many keys, and then read the chosen
// key with Get, as the queue example does.
func (t *Tx) Peek() Reader { return peek{&Tx{attempt: t.attempt, space: t.space, peeks: true}} }

// peek hides the methods of a Tx that write.
type peek struct{ tx *Tx }

// Get implements Reader.
func (p peek) Get(ctx context.Context, key []byte) (Pair, error) { return p.tx.Get(ctx, key) }

// GetMany implements Reader.
func (p peek) GetMany(ctx context.Context, keys ...[]byte) ([]Pair, error) {
	return p.tx.GetMany(ctx, keys...)
}

// Scan implements Reader.
func (p peek) Scan(ctx context.Context, r Range, opts ...ScanOption) iter.Seq2[Pair, error] {
	return p.tx.Scan(ctx, r, opts...)
}
