package storetest

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/kv"
)

// coordination holds the leases, which never expire, and the holders of locks and groups.
type coordination struct {
	last    uint64
	leases  map[client.LeaseID]*lease
	holders map[string]*lease // by lock or group name
}

type lease struct {
	store.Lease
	data  []byte
	token uint64
	ended chan struct{}
}

func (c *cluster) grant(ttl time.Duration) *lease {
	c.coordination.last++
	l := &lease{Lease: store.Lease{ID: client.LeaseID(c.coordination.last), TTL: ttl, Left: ttl}, token: c.coordination.last, ended: make(chan struct{})}
	c.coordination.leases[l.ID] = l
	return l
}

// GrantLease creates a lease that never expires.
func (f *Fake) GrantLease(_ context.Context, ttl time.Duration) (store.Lease, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.grant(ttl).Lease, nil
}

// KeepAlive returns a handle that is lost when the lease is revoked.
func (f *Fake) KeepAlive(_ context.Context, id client.LeaseID) (store.Held, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.coordination.leases[id]
	if l == nil {
		return store.Held{}, kv.Errorf(kv.NoLease, "lease %d has ended", id)
	}
	return store.Held{Lost: l.ended, Release: func(context.Context) error { return nil }}, nil
}

func (f *Fake) held(l *lease) store.Held {
	return store.Held{Token: l.token, Lost: l.ended, Release: func(ctx context.Context) error { return f.RevokeLease(ctx, l.ID) }}
}

// RevokeLease ends a lease and frees the lock or leadership bound to it.
func (f *Fake) RevokeLease(_ context.Context, id client.LeaseID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.coordination.leases[id]; l != nil {
		close(l.ended)
		delete(f.coordination.leases, id)
		maps.DeleteFunc(f.coordination.holders, func(_ string, h *lease) bool { return h == l })
	}
	return nil
}

// Leases returns the leases that have not been revoked, sorted by ID.
func (f *Fake) Leases(context.Context) ([]store.Lease, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []store.Lease
	for _, l := range f.coordination.leases {
		all = append(all, l.Lease)
	}
	slices.SortFunc(all, func(a, b store.Lease) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

// hold acquires a lock or leadership. It fails instead of waiting if the name is taken.
func (f *Fake) hold(name string, data []byte, ttl time.Duration) (store.Held, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.coordination.holders[name] != nil {
		return store.Held{}, kv.Errorf(kv.Timeout, "%s is taken", name)
	}
	l := f.grant(ttl)
	l.data = data
	f.coordination.holders[name] = l
	return f.held(l), nil
}

// Lock acquires the named lock. It fails instead of waiting if the lock is taken.
func (f *Fake) Lock(_ context.Context, name string, ttl time.Duration) (store.Held, error) {
	return f.hold("lock "+name, nil, ttl)
}

// Elect makes the caller the group's leader. It fails instead of waiting if there is one.
func (f *Fake) Elect(_ context.Context, group string, data []byte, ttl time.Duration) (store.Held, error) {
	return f.hold("group "+group, data, ttl)
}

// Leader returns the group's leader, which is always named "host-1", or nil if there is none.
func (f *Fake) Leader(_ context.Context, group string) (*store.Member, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.coordination.holders["group "+group]
	if l == nil {
		return nil, nil
	}
	return &store.Member{Name: "host-1", Data: l.data, Epoch: l.token}, nil
}

// Members implements store.Coordination. The leader is the only member.
func (f *Fake) Members(ctx context.Context, group string) iter.Seq2[[]store.Member, error] {
	return func(yield func([]store.Member, error) bool) {
		var all []store.Member
		if l, _ := f.Leader(ctx, group); l != nil {
			all = append(all, *l)
		}
		yield(all, nil)
	}
}
