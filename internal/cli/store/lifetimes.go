package store

import (
	"cmp"
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Lifetimes is a Store with further calls on keys that expire.
type Lifetimes interface {
	// LifetimeAt returns the TTL and the lease that a key had at a timestamp, or has now if that is
	// 0. The result is zero for a missing key.
	LifetimeAt(ctx context.Context, key []byte, at kv.Timestamp) (kv.Lifetime, error)
	// TrackRemovals finds the keys that expire now, in order to tell which of them later writes make
	// permanent.
	TrackRemovals(ctx context.Context) (*Removals, error)
}

// LifetimeAt implements Lifetimes.
func (c *Client) LifetimeAt(ctx context.Context, key []byte, at kv.Timestamp) (kv.Lifetime, error) {
	s, err := c.client.Snapshot(ctx, Bound{At: at}.snapshotOptions()...)
	if err != nil {
		return kv.Lifetime{}, translate(nil, err)
	}
	defer s.Close()
	found, err := s.GetMany(ctx, key)
	if err != nil || found[0].Version == 0 {
		return kv.Lifetime{}, translate(nil, err)
	}
	ks, failed := c.Router().Keyspace(ctx, c.Keyspace())
	if failed != nil {
		return kv.Lifetime{}, failed
	}
	q := &kv.LifetimeQuery{Key: ks.FullKey(key), Version: found[0].Version, At: s.Timestamp()}
	a, failed := c.Router().Admin(ctx, "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
	if failed != nil {
		return kv.Lifetime{}, failed
	}
	return *cmp.Or(a.Lifetime, &kv.Lifetime{}), nil
}

// ExpiringSetter is a Data that can set a key and its lifetime conditionally.
type ExpiringSetter interface {
	CompareAndSetFor(ctx context.Context, key []byte, want kv.Expect, value []byte, l Lifetime) (Commit, error)
}

// CompareAndSetFor is like CompareAndSet, for a key with the lifetime l.
func (c *Client) CompareAndSetFor(ctx context.Context, key []byte, want kv.Expect, value []byte, l Lifetime) (Commit, error) {
	return c.compareAndSet(ctx, key, want, value, l.options()...)
}
