package client

import (
	"context"
	"fmt"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// lockWaiter is a position in the queue for a lock or leadership. It is a key under the queue's prefix,
// bound to a lease. The oldest key owns the lock. Each waiter watches only its predecessor, so a
// release wakes a single waiter.
type lockWaiter struct {
	shared *shared
	prefix string
	key    string
	lease  *Lease
	// created is the key's create revision. It serves as the fencing token, because every later
	// owner has a larger one.
	created kv.Revision
	held    context.Context // context of the Lock or Leadership

	finishing sync.Once
	loss      error // set by finishing if the turn had ended before it was released
}

// takeTurn creates the key prefix+name and waits until it is first in the queue, or until ctx or
// the lease ends. name must never be reused.
func takeTurn(ctx context.Context, l *Lease, prefix, name string, value []byte) (*lockWaiter, error) {
	added := l.shared.leases.addWaiter()
	if !added {
		return nil, ErrClosed
	}
	defer l.shared.leases.removeWaiter()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	t := &lockWaiter{shared: l.shared, prefix: prefix, key: prefix + name, lease: l}
	created, found, err := t.shared.create(ctx, t.key, value, l.id)
	if err == nil && found != nil {
		err = kv.Errorf(kv.Internal, "cannot join the queue of a lock or election: key %q already exists with lease %s",
			t.key, kv.DescribeLease(found.Lease))
	}
	if err == nil {
		t.created = created
		err = t.wait(ctx)
	}
	if err == nil {
		return t, nil
	}
	t.release() // the lease may outlive this call, and even the client
	if l.ctx.Err() != nil {
		return nil, lost(l)
	}
	return nil, typed(err)
}

// createFirst creates the key only if the queue is empty. t.created stays 0 if it is not.
func (t *lockWaiter) createFirst(ctx context.Context, value []byte) *kv.Error {
	a, err := t.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		k := ks.FullKey([]byte(t.key))
		put := kv.Operation{Put: &kv.RevisionPut{Key: k, Value: value, Lease: t.lease.id}}
		q := ifCreatedAt(k, 0, []kv.Operation{put}, []kv.Operation{{Range: &kv.Range{Keys: kv.Keys{Key: k}}}})
		// Over a range, the comparison holds only if no key in it exists.
		q.Transaction.Compares[0].Keys = withPrefix(ks, t.prefix)
		return q
	})
	switch {
	case err != nil:
	case a.Succeeded:
		t.created = a.Revision
		t.shared.compact(a.Revision)
	case len(a.Results) == 1 && len(a.Results[0].Rows) == 1: // an earlier attempt created the key
		t.created = a.Results[0].Rows[0].CreateRevision
	}
	return err
}

// lost returns the error for an operation whose lease has ended.
func lost(l *Lease) error {
	if cause := context.Cause(l.ctx); cause != context.Canceled {
		return cause
	}
	return typed(noLease(l.id)) // this client revoked it
}

// wait blocks until no older key is left in the queue.
//
// The deletion of the predecessor does not grant the lock: it may have been a waiter that gave up,
// while the owner is further ahead. So the queue is read again each time. Watching from the
// revision of that read misses no deletion in between.
func (t *lockWaiter) wait(ctx context.Context) *kv.Error {
	for {
		space, a, err := t.predecessor(ctx)
		if err != nil || len(a.Results[0].Rows) == 0 {
			return err
		}
		if err := t.waitFor(ctx, space, a.Results[0].Rows[0].Key, a.Revision); err != nil {
			return err
		}
	}
}

// predecessor reads the next older key in the queue, if any, into the response's only result. It
// fails if t's own key no longer exists.
func (t *lockWaiter) predecessor(ctx context.Context) (space kv.Keyspace, a *kv.RevisedAnswer, err *kv.Error) {
	a, err = t.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		space = ks
		before := &kv.Range{
			Keys:       withPrefix(ks, t.prefix),
			CreateMax:  t.created - 1,
			Sort:       kv.SortCreateRevision,
			Descending: true,
			Limit:      1,
			KeysOnly:   true,
			Uncounted:  true,
		}
		return ifCreatedAt(ks.FullKey([]byte(t.key)), t.created, []kv.Operation{{Range: before}}, nil)
	})
	switch {
	case err != nil:
	case !a.Succeeded:
		err = kv.Errorf(kv.NoLease, "key %q no longer exists: it was deleted, or its lease ended", t.key)
	case len(a.Results) != 1:
		err = kv.Errorf(kv.Internal, "expected one result for the range, got %d", len(a.Results))
	}
	return space, a, err
}

// waitFor blocks until key is deleted after the given revision, or until its changes are no longer
// available.
func (t *lockWaiter) waitFor(ctx context.Context, space kv.Keyspace, key kv.Key, after kv.Revision) *kv.Error {
	for {
		a, ok, err := t.shared.changes(ctx, space, kv.Keys{Key: key}, after)
		if err != nil || !ok {
			return err
		}
		for i := range a.Changes {
			if a.Changes[i].Deleted {
				return nil
			}
		}
		after = a.Revision
	}
}

// release deletes the key in the background. If that fails, it lets the lease expire, because the key
// would otherwise block all other waiters for ever.
func (t *lockWaiter) release() {
	t.shared.leases.releaseAsync(t.lease.TTL(), func(ctx context.Context) {
		if err := t.giveUp(ctx); err != nil && t.created != 0 {
			t.lease.lose(lostTo(err))
		}
	})
}

// giveUp deletes the key. It is safe even if the key was never created, because its name is unique.
func (t *lockWaiter) giveUp(ctx context.Context) *kv.Error {
	_, err := t.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		gone := &kv.RevisionDelete{Keys: kv.Keys{Key: ks.FullKey([]byte(t.key))}}
		return &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Delete: gone}}}}
	})
	return err
}

// leaseName formats a lease ID for use in a key.
func leaseName(id LeaseID) string { return fmt.Sprintf("%016x", uint64(id)) }
