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

// Leadership is that of one member over its group.
type Leadership struct {
	// Token is larger than that of every leader before: give it to whatever the leader changes, see Tx.Fence.
	Token uint64
	turn  *turn
	ctx   context.Context
	end   context.CancelFunc
}

// Elect waits until the member leads its group: members lead in the order in which they asked. It ends at ctx's end, or with the
// membership: then the error is ErrLeaseLost. A member that leads already gets the same Leadership again.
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

// Context ends with the leadership: when the membership does, or it is resigned.
func (l *Leadership) Context() context.Context { return l.ctx }

// Resign lets the next one lead. The membership goes on.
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

// Leader is the member that leads, with the token of its leadership as Epoch; nil: nobody does. It may have changed since.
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

// Lock is the lock of a group, of which one process at a time has it.
type Lock struct {
	// Token is larger than that of everybody who had the lock before: give it to whatever the lock guards, see Tx.Fence.
	Token uint64
	turn  *turn
}

// Lock waits until this process has the lock of the group's name, in the order in which processes asked, or ctx ends. Nobody has to join for
// that. It is lost if this process dies, or does not reach the cluster for ttl (2 seconds at least).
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

// Context ends when somebody else may have the lock, see Lease.Context.
func (l *Lock) Context() context.Context { return l.turn.lease.Context() }

// Unlock lets the next one have it.
func (l *Lock) Unlock(ctx context.Context) error { return l.turn.lease.Revoke(ctx) }
