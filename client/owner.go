package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Owner is a *Lock or a *Leadership.
type Owner interface {
	// Check asks the cluster whether the lock or leadership is still held. If not, the error is
	// ErrLeaseLost. A nil error proves that it was held without interruption until Check was called.
	Check(ctx context.Context) error

	ownTurn() *turn
}

// Check implements Owner.
func (l *Lock) Check(ctx context.Context) error { return typed(l.turn.check(ctx)) }

// Check implements Owner.
func (l *Leadership) Check(ctx context.Context) error { return typed(l.turn.check(ctx)) }

func (l *Lock) ownTurn() *turn       { return l.turn }
func (l *Leadership) ownTurn() *turn { return l.turn }

func (t *turn) check(ctx context.Context) *kv.Error {
	if t.held.Err() != nil { // it was given up here, or its lease can no longer be relied on
		return kv.Errorf(kv.NoLease, "%q is no longer held: acquire it again", t.key)
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	_, a, err := t.predecessor(ctx)
	if err == nil && len(a.Results[0].Rows) > 0 { // a restore has brought an earlier owner back
		return kv.Errorf(kv.NoLease, "%q has another owner: acquire it again", t.prefix)
	}
	return err
}

// TakeFence raises a fence of the client's keyspace to the owner's token. Once it has returned, no
// earlier owner can commit through that fence, not even with a commit that is already in flight.
// Call it right after acquiring the lock or leadership, before reading or doing anything it guards.
func (c *Client) TakeFence(ctx context.Context, key []byte, o Owner) error {
	_, err := c.Update(ctx, func(ctx context.Context, tx *Tx) error { return tx.FenceOwner(ctx, key, o) })
	return err
}

// FenceOwner is Fence with the owner's token, and also makes the commit conditional on still holding
// the lock or leadership: the commit first calls Check, which costs one request, and fails with
// ErrLeaseLost if it has ended. FenceOwner itself returns ErrFenced if a later owner has passed.
//
// Locks live in another partition than any data, so the lock can still end between that check and
// the commit. Such a commit is harmless if every owner starts with Client.TakeFence: it is then
// either refused, or ordered before the next owner's TakeFence and visible to that owner.
func (t *Tx) FenceOwner(ctx context.Context, key []byte, o Owner) error {
	turn := o.ownTurn()
	t.mu.Lock()
	t.owners = append(t.owners, turn)
	t.mu.Unlock()
	return t.Fence(ctx, key, uint64(turn.created))
}

// checkOwners runs after the attempt's last read, and as late as possible before its commit is sent.
func (a *attempt) checkOwners(ctx context.Context) *kv.Error {
	for _, t := range a.owners {
		if err := t.check(ctx); err != nil {
			if err.Kind == kv.Ambiguous { // the check has no effect, and the commit was not sent
				return kv.Errorf(kv.Unavailable, "it is not known whether %q is still held, so nothing was committed: %s", t.key, err.Message)
			}
			return err
		}
	}
	return nil
}
