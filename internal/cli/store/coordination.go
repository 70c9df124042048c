package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Member is a process that has joined a group.
type Member = client.Member

// Lease describes a lease as the cluster reports it.
type Lease = client.LeaseInfo

// Coordination provides leases, groups and locks. They are cluster-wide, and independent of the
// Store's keyspace.
type Coordination interface {
	// GrantLease creates a lease and does not renew it.
	GrantLease(ctx context.Context, ttl time.Duration) (Lease, error)
	// KeepAlive renews a lease until the result is released. Releasing stops the renewals but does
	// not revoke the lease.
	KeepAlive(ctx context.Context, id client.LeaseID) (Held, error)
	RevokeLease(ctx context.Context, id client.LeaseID) error
	Leases(ctx context.Context) ([]Lease, error)
	// Lock blocks until it acquires the named lock.
	Lock(ctx context.Context, name string, ttl time.Duration) (Held, error)
	// Elect joins a group and blocks until this process is its leader. Other processes can read
	// data.
	Elect(ctx context.Context, group string, data []byte, ttl time.Duration) (Held, error)
	// Leader returns the leader of a group, or nil if it has none.
	Leader(ctx context.Context, group string) (*Member, error)
	// Members yields the current members of a group, and yields again after each change.
	Members(ctx context.Context, group string) iter.Seq2[[]Member, error]
}

// Held is a lease, lock or leadership that this process holds as long as it keeps renewing the
// lease.
type Held struct {
	Token   uint64          // fencing token, or 0 if there is none
	Lost    <-chan struct{} // closed when it is no longer held
	Release func(ctx context.Context) error
	// Deadline returns the earliest time at which a lock can expire. It is nil except for locks.
	Deadline func() time.Time
	TTL      time.Duration // TTL that the cluster granted for a lock
	// Refusal, which may be nil, returns the error with which the cluster denied a renewal, if any.
	Refusal func() error
}

func held(token uint64, ctx context.Context, release func(context.Context) error) Held {
	refusal := func() error {
		if why := context.Cause(ctx); errors.Is(why, client.ErrDenied) {
			return why
		}
		return nil
	}
	return Held{Token: token, Lost: ctx.Done(), Refusal: refusal, Release: func(ctx context.Context) error { return translate(nil, release(ctx)) }}
}

// GrantLease creates a lease and does not renew it.
func (c *Client) GrantLease(ctx context.Context, ttl time.Duration) (Lease, error) {
	l, err := c.client.GrantLease(ctx, ttl)
	if err != nil {
		return Lease{}, translate(nil, err)
	}
	l.Detach()
	return Lease{ID: l.ID(), TTL: l.TTL(), Left: l.TTL()}, nil
}

// KeepAlive renews a lease until the result is released. Releasing does not revoke the lease.
func (c *Client) KeepAlive(ctx context.Context, id client.LeaseID) (Held, error) {
	l, err := c.client.KeepAlive(ctx, id)
	if err != nil {
		return Held{}, translate(nil, err)
	}
	return held(0, l.Context(), func(context.Context) error { l.Detach(); return nil }), nil
}

// RevokeLease immediately ends a lease and everything bound to it.
func (c *Client) RevokeLease(ctx context.Context, id client.LeaseID) error {
	return translate(nil, c.client.RevokeLease(ctx, id))
}

// Leases returns the leases of all clients.
func (c *Client) Leases(ctx context.Context) ([]Lease, error) {
	all, err := c.client.Leases(ctx)
	return all, translate(nil, err)
}

// Lock blocks until it acquires the named lock.
func (c *Client) Lock(ctx context.Context, name string, ttl time.Duration) (Held, error) {
	return heldLock(c.client.Group(name).Lock(ctx, ttl))
}

func heldLock(l *client.Lock, err error) (Held, error) {
	if err != nil {
		return Held{}, translate(nil, err)
	}
	h := held(l.Token, l.Context(), l.Unlock)
	h.Deadline, h.TTL = l.Lease().Deadline, l.Lease().TTL()
	// kvcli terminates a program run under the lock well before the lease's deadline. Frequent
	// renewals leave enough of the TTL for the program to survive a leader election anyway.
	l.Lease().RenewEvery(h.TTL / 10)
	return h, nil
}

// Elect joins a group under a unique name and blocks until this process is its leader.
func (c *Client) Elect(ctx context.Context, group string, data []byte, ttl time.Duration) (Held, error) {
	g := c.client.Group(group)
	m, err := g.Join(ctx, client.Member{Name: memberName(), Data: data}, ttl)
	if err != nil {
		return Held{}, translate(nil, err)
	}
	l, err := g.Elect(ctx, m)
	if err != nil {
		soon, cancel := context.WithTimeout(context.WithoutCancel(ctx), ttl)
		defer cancel()
		_ = m.Leave(soon) // on failure, the membership expires
		return Held{}, translate(nil, err)
	}
	return held(l.Token, l.Context(), func(ctx context.Context) error {
		return cmp.Or(l.Resign(ctx), m.Leave(ctx)) // only Resign reports a lost leadership
	}), nil
}

// memberName returns a unique name, because joining with an existing name replaces that member. The
// host name and process ID alone may be the same in two containers.
func memberName() string {
	host, _ := os.Hostname() // the name is unique without it
	return fmt.Sprintf("%s-%d-%s", host, os.Getpid(), strings.ToLower(rand.Text()[:8]))
}

// Leader returns the leader of a group, or nil if it has none.
func (c *Client) Leader(ctx context.Context, group string) (*Member, error) {
	m, err := c.client.Group(group).Leader(ctx)
	return m, translate(nil, err)
}

// Members yields the current members of a group, and yields again after each change.
func (c *Client) Members(ctx context.Context, group string) iter.Seq2[[]Member, error] {
	return translated(c.client.Group(group).Watch(ctx))
}

// Groups is a Store with further calls on groups.
type Groups interface {
	// TryLock is like Lock, but fails with kv.Exists instead of waiting.
	TryLock(ctx context.Context, name string, ttl time.Duration) (Held, error)
	// Join makes this process a member of a group.
	Join(ctx context.Context, group string, m Member, ttl time.Duration) (Joined, error)
	// WatchLeader yields the leader of a group, or nil, and yields again after each change.
	WatchLeader(ctx context.Context, group string) iter.Seq2[*Member, error]
}

// Joined is a membership that this process holds. Its Token is the member's epoch.
type Joined struct {
	Held
	Lease  client.LeaseID
	Update func(ctx context.Context, data []byte) error
}

// TryLock implements Groups.
func (c *Client) TryLock(ctx context.Context, name string, ttl time.Duration) (Held, error) {
	l, err := c.client.Group(name).TryLock(ctx, ttl)
	if errors.Is(err, client.ErrLocked) {
		return Held{}, kv.Errorf(kv.Exists, "the lock %q is held by another process", name)
	}
	return heldLock(l, err)
}

// Join implements Groups.
func (c *Client) Join(ctx context.Context, group string, member Member, ttl time.Duration) (Joined, error) {
	m, err := c.client.Group(group).Join(ctx, member, ttl)
	if err != nil {
		return Joined{}, translate(nil, err)
	}
	update := func(ctx context.Context, data []byte) error { return translate(nil, m.Update(ctx, data)) }
	return Joined{Held: held(m.Member().Epoch, m.Context(), m.Leave), Lease: m.Lease().ID(), Update: update}, nil
}

// WatchLeader implements Groups.
func (c *Client) WatchLeader(ctx context.Context, group string) iter.Seq2[*Member, error] {
	return translated(c.client.Group(group).WatchLeader(ctx))
}
