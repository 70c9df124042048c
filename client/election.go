package client

import (
	"bytes"
	"context"
	"net/url"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func (g *Group) elections() string { return "elections/" + url.PathEscape(g.name) + "/" }

func (g *Group) locks() string { return "locks/" + url.PathEscape(g.name) + "/" }

// Leadership represents a member's role as the leader of its group.
type Leadership struct {
	// Token is a fencing token, larger than that of every earlier leader. Pass it to every resource
	// that the leader modifies (see Tx.Fence).
	Token uint64
	turn  *turn
	ctx   context.Context
	end   context.CancelFunc
}

// Elect blocks until the member is the leader of its group. Members become leader in the order in
// which they called Elect. It fails when ctx ends, or with ErrLeaseLost when the membership ends.
// If the member is already the leader, Elect returns the existing Leadership.
func (g *Group) Elect(ctx context.Context, m *Membership) (*Leadership, error) {
	if m.group.name != g.name || m.group.shared != g.shared {
		return nil, typed(kv.Errorf(kv.Invalid, "member %q has joined group %q, not group %q", m.member.Name, m.group.name, g.name))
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
	t, err := takeTurn(ctx, m.lease, g.elections(), name, []byte(m.member.Name))
	if err != nil {
		return nil, err
	}
	m.leadership = &Leadership{Token: uint64(t.created), turn: t}
	m.leadership.ctx, m.leadership.end = m.lease.part()
	t.held = m.leadership.ctx
	return m.leadership, nil
}

// Context returns a context that is canceled when the leader resigns or its membership ends.
func (l *Leadership) Context() context.Context { return l.ctx }

// Resign gives up the leadership, so that the next candidate becomes leader. The membership
// continues.
func (l *Leadership) Resign(ctx context.Context) error {
	l.end()
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	err := l.turn.giveUp(ctx)
	if err != nil {
		l.turn.release()
	}
	return typed(err)
}

// Leader returns the current leader, or nil if there is none. The Epoch of the result is the Token
// of its leadership. The leader may have changed by the time the call returns.
func (g *Group) Leader(ctx context.Context) (*Member, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	if err := g.check(); err != nil {
		return nil, typed(err)
	}
	a, err := g.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.Revised {
		return &kv.Revised{Range: &kv.Range{Keys: withPrefix(ks, g.elections()), Sort: kv.SortCreateRevision, Limit: 1, Uncounted: true}}
	})
	if err != nil || len(a.Result.Rows) == 0 {
		return nil, typed(err)
	}
	first := &a.Result.Rows[0]
	leader := &Member{Name: string(first.Value), Epoch: uint64(first.CreateRevision)}
	members, err := g.read(ctx)
	if err != nil {
		return nil, typed(err)
	}
	leader.Data = bytes.Clone(members.rows[url.PathEscape(leader.Name)].Data)
	return leader, nil
}

// Lock is a held distributed lock. Each group has one lock, which one process holds at a time.
type Lock struct {
	// Token is a fencing token, larger than that of every earlier holder. Pass it to every resource
	// that the lock guards (see Tx.Fence).
	Token uint64
	turn  *turn
}

// Lock blocks until this process holds the group's lock or ctx ends. Waiters acquire the lock in
// the order in which they requested it, and do not have to join the group. The lock is lost if this
// process dies or cannot reach the cluster for ttl, whose minimum is 2 seconds.
func (g *Group) Lock(ctx context.Context, ttl time.Duration) (*Lock, error) {
	if err := g.check(); err != nil {
		return nil, typed(err)
	}
	lease, err := g.shared.grant(ctx, ttl)
	if err != nil {
		return nil, typed(err)
	}
	t, bad := takeTurn(ctx, lease, g.locks(), leaseName(lease.id), nil)
	if bad != nil {
		lease.release()
		return nil, bad
	}
	t.held = lease.ctx
	return &Lock{Token: uint64(t.created), turn: t}, nil
}

// Context returns a context that is canceled when another process may hold the lock (see
// Lease.Context).
func (l *Lock) Context() context.Context { return l.turn.lease.Context() }

// Unlock releases the lock.
func (l *Lock) Unlock(ctx context.Context) error { return l.turn.lease.Revoke(ctx) }
