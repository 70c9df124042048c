package store

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"os"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
)

// Member is a process of a group.
type Member = client.Member

// Lease is what the cluster says of a lease.
type Lease = client.LeaseInfo

// Coordination is leases, groups and locks. They belong to the cluster, and to no keyspace that a Store looks at.
type Coordination interface {
	// GrantLease makes a lease that nobody renews.
	GrantLease(ctx context.Context, ttl time.Duration) (Lease, error)
	// KeepAlive renews a lease until it is released, which leaves it to itself.
	KeepAlive(ctx context.Context, id client.LeaseID) (Held, error)
	RevokeLease(ctx context.Context, id client.LeaseID) error
	Leases(ctx context.Context) ([]Lease, error)
	// Lock waits for the lock of a name.
	Lock(ctx context.Context, name string, ttl time.Duration) (Held, error)
	// Elect has this process join a group and waits until it leads it. Others see data.
	Elect(ctx context.Context, group string, data []byte, ttl time.Duration) (Held, error)
	// Leader is who leads a group; nil: nobody does.
	Leader(ctx context.Context, group string) (*Member, error)
	// Members yields the members of a group now, and whenever they change.
	Members(ctx context.Context, group string) iter.Seq2[[]Member, error]
}

// Held is something that this process has as long as it renews a lease.
type Held struct {
	Token   uint64          // fencing token; 0: none
	Lost    <-chan struct{} // closed when it has ended
	Release func(ctx context.Context) error
	// Deadline returns the time until which a lock cannot expire. It is nil for anything else.
	Deadline func() time.Time
	TTL      time.Duration // of a lock, as the cluster granted it
}

func held(token uint64, ctx context.Context, release func(context.Context) error) Held {
	return Held{Token: token, Lost: ctx.Done(), Release: func(ctx context.Context) error { return translate(nil, release(ctx)) }}
}

// GrantLease implements Coordination.
func (c *Client) GrantLease(ctx context.Context, ttl time.Duration) (Lease, error) {
	l, err := c.client.GrantLease(ctx, ttl)
	if err != nil {
		return Lease{}, translate(nil, err)
	}
	l.Detach()
	return Lease{ID: l.ID(), TTL: l.TTL(), Left: l.TTL()}, nil
}

// KeepAlive implements Coordination.
func (c *Client) KeepAlive(ctx context.Context, id client.LeaseID) (Held, error) {
	l, err := c.client.KeepAlive(ctx, id)
	if err != nil {
		return Held{}, translate(nil, err)
	}
	return held(0, l.Context(), func(context.Context) error { l.Detach(); return nil }), nil
}

// RevokeLease implements Coordination.
func (c *Client) RevokeLease(ctx context.Context, id client.LeaseID) error {
	return translate(nil, c.client.RevokeLease(ctx, id))
}

// Leases implements Coordination.
func (c *Client) Leases(ctx context.Context) ([]Lease, error) {
	all, err := c.client.Leases(ctx)
	return all, translate(nil, err)
}

// Lock implements Coordination.
func (c *Client) Lock(ctx context.Context, name string, ttl time.Duration) (Held, error) {
	l, err := c.client.Group(name).Lock(ctx, ttl)
	if err != nil {
		return Held{}, translate(nil, err)
	}
	h := held(l.Token, l.Context(), l.Unlock)
	h.Deadline, h.TTL = l.Lease().Deadline, l.Lease().TTL()
	// A job is ended well before the deadline. Frequent renewals let it outlast an election anyway.
	l.Lease().RenewEvery(h.TTL / 10)
	return h, nil
}

// Elect implements Coordination.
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
		_ = m.Leave(soon) // else the membership ends by itself
		return Held{}, translate(nil, err)
	}
	return held(l.Token, l.Context(), m.Leave), nil
}

// memberName is used once: who joins with a name that is there replaces its member. Host and process alone may be the same in two containers.
func memberName() string {
	host, _ := os.Hostname() // the rest will do
	return fmt.Sprintf("%s-%d-%s", host, os.Getpid(), strings.ToLower(rand.Text()[:8]))
}

// Leader implements Coordination.
func (c *Client) Leader(ctx context.Context, group string) (*Member, error) {
	m, err := c.client.Group(group).Leader(ctx)
	return m, translate(nil, err)
}

// Members implements Coordination.
func (c *Client) Members(ctx context.Context, group string) iter.Seq2[[]Member, error] {
	return func(yield func([]Member, error) bool) {
		for all, err := range c.client.Group(group).Watch(ctx) {
			if !yield(all, translate(nil, err)) {
				return
			}
		}
	}
}
