package client

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/queues"
	"github.com/kvd-db/kvd/kv"
)

func (g *Group) elections() string { return queues.Elections.Prefix(g.name) }

func (g *Group) locks() string { return queues.Locks.Prefix(g.name) }

// Leadership represents a member's role as the leader of its group.
type Leadership struct {
	// Token is a fencing token, larger than that of every earlier leader. Pass it to every resource
	// that the leader modifies (see Tx.Fence).
	Token  uint64
	waiter *lockWaiter
	ctx    context.Context
	end    context.CancelCauseFunc
}

// Elect blocks until the member is the leader of its group. Members become leader in the order in
// which they called Elect. It fails when ctx ends, or with ErrLeaseLost when the membership ends.
// If the member is already the leader, Elect returns the existing Leadership.
func (g *Group) Elect(ctx context.Context, m *Membership) (*Leadership, error) {
	if m == nil {
		return nil, typed(kv.Errorf(kv.Invalid, "Elect was given no membership: call Join first"))
	}
	if m.group.name != g.name || m.group.shared != g.shared {
		return nil, typed(kv.Errorf(kv.Invalid, "member %q has joined group %q, not group %q",
			m.Member().Name, m.group.name, g.name))
	}
	select {
	case m.electing <- struct{}{}:
		defer func() { <-m.electing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-m.Context().Done():
		return nil, lost(m.lease)
	}
	if l := m.leadership; l != nil && l.ctx.Err() == nil {
		return l, nil
	}
	name := leaseName(m.lease.id) + "-" + g.shared.router.NewID().String()
	t, err := takeTurn(ctx, m.lease, g.elections(), name, []byte(m.Member().Name))
	if err != nil {
		return nil, err
	}
	m.leadership = &Leadership{Token: uint64(t.created), waiter: t}
	m.leadership.ctx, m.leadership.end = m.lease.part()
	end := m.leadership.end
	t.hold(m.leadership.ctx, func(cause error) {
		end(cause)
		t.release() // after a restore, the key may still be queued behind an earlier leader's
	})
	return m.leadership, nil
}

// Context returns a context that is canceled when the leader resigns or its membership ends.
func (l *Leadership) Context() context.Context { return l.ctx }

// Resign gives up the leadership, so that the next candidate becomes leader. The membership
// continues. Resign returns ErrLeaseLost if the leadership had already ended, unless this process had
// resigned or left the group.
func (l *Leadership) Resign(ctx context.Context) error {
	// This process has ended the leadership itself, for example with Leave. Using up the Once keeps
	// finish from reporting that as a loss.
	if context.Cause(l.ctx) == context.Canceled {
		l.waiter.finishing.Do(func() {})
	}
	return l.waiter.finish(ctx, l.end, func(ctx context.Context) error {
		err := l.waiter.giveUp(ctx)
		if err != nil {
			l.waiter.release()
		}
		return typed(err)
	})
}

// Lock is a held distributed lock. Each group has one lock, which one process holds at a time.
type Lock struct {
	// Token is a fencing token, larger than that of every earlier holder. Pass it to every resource
	// that the lock guards (see Tx.Fence).
	Token  uint64
	waiter *lockWaiter
}

// Lock blocks until this process holds the group's lock or ctx ends. Waiters acquire the lock in
// the order in which they requested it, and do not have to join the group. The lock is lost if this
// process dies or cannot reach the cluster for ttl, whose minimum is 2 seconds.
//
// The user, host, ID and program name of this process are stored with the lock, for kvcli holders and
// the console.
func (g *Group) Lock(ctx context.Context, ttl time.Duration) (*Lock, error) {
	if err := g.check(); err != nil {
		return nil, typed(err)
	}
	lease, err := g.shared.grant(ctx, ttl)
	if err != nil {
		return nil, typed(err)
	}
	t, bad := takeTurn(ctx, lease, g.locks(), leaseName(lease.id), []byte(queues.ThisProcess()))
	if bad != nil {
		lease.release()
		return nil, bad
	}
	t.hold(lease.ctx, lease.lose)
	return &Lock{Token: uint64(t.created), waiter: t}, nil
}

// TryLock is like Lock, but returns ErrLocked instead of waiting if the lock is held. It never joins
// the queue of waiters, so of several concurrent calls for a free lock, exactly one succeeds.
func (g *Group) TryLock(ctx context.Context, ttl time.Duration) (*Lock, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if err := g.check(); err != nil {
		return nil, typed(err)
	}
	lease, err := g.shared.grant(ctx, ttl)
	if err != nil {
		return nil, typed(err)
	}
	t := &lockWaiter{shared: g.shared, prefix: g.locks(), key: g.locks() + leaseName(lease.id), lease: lease}
	if err = t.createFirst(ctx, []byte(queues.ThisProcess())); err == nil && t.created != 0 {
		t.hold(lease.ctx, lease.lose)
		return &Lock{Token: uint64(t.created), waiter: t}, nil
	}
	if err != nil {
		lease.release()
		return nil, typed(err)
	}
	_ = lease.Revoke(ctx) // on failure, Revoke keeps trying in the background
	return nil, ErrLocked
}

// Context returns a context that is canceled when another process may hold the lock (see
// Lease.Context).
func (l *Lock) Context() context.Context { return l.waiter.lease.Context() }

// Unlock releases the lock. It returns ErrLeaseLost if the lock had been lost before the first call of
// Unlock, so that another process may have held it in the meantime.
func (l *Lock) Unlock(ctx context.Context) error {
	return l.waiter.finish(ctx, l.waiter.lease.lose, l.waiter.lease.Revoke)
}
