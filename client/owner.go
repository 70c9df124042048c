package client

import (
	"context"
	"errors"

	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/kv"
)

// Owner is a held lock or leadership, as passed to Tx.FenceOwner and Client.TakeFence. *Lock and
// *Leadership implement it.
type Owner interface {
	// Check queries the cluster whether the lock or leadership is still held, and returns
	// ErrLeaseLost if not. A nil error proves that it was held without interruption until Check was
	// called.
	Check(ctx context.Context) error

	ownTurn() *lockWaiter
}

// Check queries the cluster and returns ErrLeaseLost if the lock is no longer held (see Owner).
func (l *Lock) Check(ctx context.Context) error { return typed(l.waiter.check(ctx)) }

// Check queries the cluster and returns ErrLeaseLost if the leadership has ended (see Owner).
func (l *Leadership) Check(ctx context.Context) error { return typed(l.waiter.check(ctx)) }

func (l *Lock) ownTurn() *lockWaiter {
	if l == nil {
		return nil
	}
	return l.waiter
}

func (l *Leadership) ownTurn() *lockWaiter {
	if l == nil {
		return nil
	}
	return l.waiter
}

func (t *lockWaiter) check(ctx context.Context) *kv.Error {
	if err := t.checkLocally(); err != nil {
		return err
	}
	return t.checkInCluster(ctx)
}

func (t *lockWaiter) checkLocally() *kv.Error {
	if t.held.Err() != nil { // released locally, or the lease may have expired
		if cause, ok := errors.AsType[*kv.Error](context.Cause(t.held)); ok {
			return kv.Errorf(kv.NoLease, "%q is no longer held: %s", t.key, cause.Quote())
		}
		return kv.Errorf(kv.NoLease, "%q is no longer held: acquire it again", t.key)
	}
	return nil
}

func (t *lockWaiter) checkInCluster(ctx context.Context) *kv.Error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	_, a, err := t.predecessor(ctx)
	// An older key is ahead in the queue, so a restore has brought back an earlier owner.
	if err == nil && len(a.Results[0].Rows) > 0 {
		return kv.Errorf(kv.NoLease, "%q has another owner: acquire it again", t.prefix)
	}
	return err
}

// TakeFence raises a fence key (see Tx.Fence) in the client's keyspace to the owner's token. Once
// it has returned, no earlier owner can commit through that fence, not even with a commit that is
// already in flight. Call it right after acquiring the lock or leadership, before reading or
// changing anything that it guards.
func (c *Client) TakeFence(ctx context.Context, key []byte, o Owner) error {
	_, err := c.Update(ctx, func(ctx context.Context, tx *Tx) error { return tx.FenceOwner(ctx, key, o) })
	return err
}

// FenceOwner is like Fence with the owner's token, and also makes the commit conditional on still
// holding the lock or leadership. The commit first calls Check, which costs one request, and fails
// with ErrLeaseLost if ownership has ended. FenceOwner itself returns ErrFenced if a later owner
// has passed the fence.
//
// Locks are stored in a different partition than the data, so the lock can still be lost between
// that check and the commit. Such a commit is harmless if every owner starts with Client.TakeFence.
// It is then either rejected, or ordered before the next owner's TakeFence and visible to that
// owner.
func (t *Tx) FenceOwner(ctx context.Context, key []byte, o Owner) error {
	if o == nil || o.ownTurn() == nil {
		return typed(kv.Errorf(kv.Invalid, "the fence %s has no owner: pass an acquired lock or leadership", keytext.Brief(key)))
	}
	waiter := o.ownTurn()
	t.mu.Lock()
	t.owners = append(t.owners, waiter)
	t.mu.Unlock()
	return t.Fence(ctx, key, uint64(waiter.created))
}

// checkOwners verifies that all owners passed to FenceOwner still hold their locks. It runs after
// the attempt's last read, as late as possible before the commit is sent.
func (a *attempt) checkOwners(ctx context.Context) *kv.Error {
	for _, t := range a.owners {
		if err := t.check(ctx); err != nil {
			if err.Kind == kv.Ambiguous { // not ambiguous for the caller, as the commit was not sent
				return kv.Errorf(kv.Unavailable, "cannot verify that %q is still held: %s", t.key, err.Quote()).
					WithRemedy("; nothing was committed")
			}
			return err
		}
	}
	return nil
}
