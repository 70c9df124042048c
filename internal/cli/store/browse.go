package store

import (
	"context"
	"iter"
	"time"

	"github.com/kvd-db/kvd/client"
)

// Browser is a Store that lists key hierarchies and histories. Both calls ignore r.Start and r.End.
type Browser interface {
	// List returns the level below prefix, beginning after the entry after, if that is not empty.
	List(ctx context.Context, prefix, delimiter, after []byte, r Range) iter.Seq2[client.Entry, error]
	// Versions returns the retained writes of a key, newest first.
	Versions(ctx context.Context, key []byte, r Range) iter.Seq2[client.Version, error]
}

// List implements Browser.
func (c *Client) List(ctx context.Context, prefix, delimiter, after []byte, r Range) iter.Seq2[client.Entry, error] {
	return translated(c.client.List(ctx, prefix, delimiter, append(r.options(), client.StartAfter(after))...))
}

// Versions implements Browser.
func (c *Client) Versions(ctx context.Context, key []byte, r Range) iter.Seq2[client.Version, error] {
	return translated(c.client.History(ctx, key, r.options()...))
}

// translated converts the errors of a sequence with translate.
func translated[T any](all iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for x, err := range all {
			if !yield(x, translate(nil, err)) {
				return
			}
		}
	}
}

// Expirer is a Store that reads and changes the lifetimes of keys.
type Expirer interface {
	// ExpiresAt returns the time at which a key expires, or false if it has no TTL.
	ExpiresAt(ctx context.Context, key []byte) (time.Time, bool, error)
	// Now estimates cluster time from the earlier requests. ExpiresAt uses that time.
	Now() time.Time
	// Renew makes a key expire ttl from now.
	Renew(ctx context.Context, key []byte, ttl time.Duration) (Commit, error)
	// AddFor is like Add, for a counter with the lifetime l.
	AddFor(ctx context.Context, key []byte, delta int64, l Lifetime) (int64, Commit, error)
	// Lease renews a lease once, and returns it for use in a Lifetime.
	Lease(ctx context.Context, id client.LeaseID) (*client.Lease, error)
}

// ExpiresAt implements Expirer.
func (c *Client) ExpiresAt(ctx context.Context, key []byte) (time.Time, bool, error) {
	at, ok, err := c.client.ExpiresAt(ctx, key)
	return at, ok, translate(key, err)
}

// Now implements Expirer.
func (c *Client) Now() time.Time { return time.UnixMilli(c.Router().Present().UnixMillis()) }

// Renew implements Expirer.
func (c *Client) Renew(ctx context.Context, key []byte, ttl time.Duration) (Commit, error) {
	d, err := c.client.Renew(ctx, key, ttl)
	return commitOf(d), translate(key, err)
}

// AddFor implements Expirer.
func (c *Client) AddFor(ctx context.Context, key []byte, delta int64, l Lifetime) (int64, Commit, error) {
	n, d, err := c.client.Add(ctx, key, delta, l.options()...)
	return n, commitOf(d), translate(key, err)
}

// Lease implements Expirer.
func (c *Client) Lease(ctx context.Context, id client.LeaseID) (*client.Lease, error) {
	l, err := c.client.KeepAlive(ctx, id)
	if err != nil {
		return nil, translate(nil, err)
	}
	l.Detach()
	return l, nil
}
