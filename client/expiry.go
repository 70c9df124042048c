package client

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/locator"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// An expiring key is written together with an index entry (kv.Expiry) that records when it expires.
// The nodes then delete the key when it is due.

// lifetime specifies when a key expires. The zero value means never. If both fields are set, the
// key expires with whichever ends first.
type lifetime struct {
	ttl   time.Duration
	lease *Lease
	keep  bool        // KeepTTL, until lifetime.after has resolved it
	kept  kv.Lifetime // taken over from the key's previous version
}

// check validates the TTL and rounds it up to whole milliseconds, the resolution of timestamps.
func (l *lifetime) check() *kv.Error {
	switch {
	case l.ttl <= 0:
		return kv.Errorf(kv.Invalid, "TTL must be positive, got %v; omit the TTL for a key that does not expire", l.ttl)
	case l.ttl > kv.TTLMax:
		return kv.Errorf(kv.Invalid, "TTL %v exceeds the maximum of %v; omit the TTL for a key that does not expire",
			l.ttl, kv.TTLMax)
	}
	l.ttl = (l.ttl + time.Millisecond - 1).Truncate(time.Millisecond)
	return nil
}

// putExpiring writes an expiring key and its index entry in one transaction.
func (c *Client) putExpiring(ctx context.Context, key []byte, s writeSettings, value []byte) (Commit, error) {
	return c.updateOne(ctx, func(_ context.Context, tx *Tx) error {
		tx.put(key, value, s)
		return nil
	})
}

// updateOne is like Update, with the default timeout of a call on a single key.
func (c *Client) updateOne(ctx context.Context, fn func(context.Context, *Tx) error) (Commit, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	return c.Update(ctx, fn)
}

// expiring holds the expiry index entries of a transaction.
type expiring struct {
	any bool // the transaction writes an expiring key
	routing.Expiring
}

// expire buffers the index entries for all expiring keys of the attempt.
func (a *attempt) expire(ctx context.Context) *kv.Error {
	expires := false
	for _, s := range a.sorted() {
		if err := a.keepLifetimes(ctx, s); err != nil {
			return err
		}
		expires = expires ||
			slices.ContainsFunc(s.writes.in(Range{}), func(b *buffered) bool { return b.life != lifetime{} })
	}
	a.expiring.any = expires
	if !expires {
		return nil
	}
	index, err := a.client.expiryKeyspace(ctx)
	if err != nil {
		return err
	}
	anchor, err := a.view.keyspace(ctx, a.anchor.space.name)
	if err != nil {
		return err
	}
	x := &a.expiring
	x.Expiring = routing.Expiring{ID: a.id, AsOf: a.client.router.Present()}
	x.Shard = a.client.expiryShard(index, anchor.FullKey(a.anchor.key), x.AsOf)
	if key := a.view.lookedUp; key != nil {
		x.Shard = locator.Home(key)
	}
	for _, s := range a.sorted() {
		for _, b := range s.writes.in(Range{}) {
			if b.life == (lifetime{}) {
				continue
			}
			ks, err := a.view.keyspace(ctx, s.name)
			if err != nil {
				return err
			}
			lease := LeaseID(0)
			if l := b.life.lease; l != nil {
				if err := l.mark(ctx); err != nil {
					return err
				}
				lease = l.id
			}
			x.Add(ks.FullKey(b.key), lease, b.life.ttl)
			x.Keep(ks.FullKey(b.key), b.life.kept)
		}
	}
	to := &a.in(index.Name).writes
	for i := range x.Entries {
		key, value := x.Entries[i].Encode()
		if err := to.put(key, value, kv.WritePut, kv.Expect{}, lifetime{}); err != nil {
			return err
		}
	}
	return nil
}

// shardTurnMillis is how long the commits at one node use the same shard of the expiry index.
// Concurrent commits then share log entries, and the keys that are due within a second still lie
// in several shards, which are swept in parallel.
const shardTurnMillis = 128

// expiryShard chooses the shard for the index entries of a commit that writes key.
func (s *shared) expiryShard(index kv.Keyspace, key kv.Key, now Timestamp) uint8 {
	// Nodes that lead no shard must not all choose the same one.
	_, leader := s.router.Lookup(key)
	turn := uint64(now.UnixMillis()/shardTurnMillis) + uint64(leader)
	if at := index.UserKey(s.router.Beside(key, index.Span(), turn)); len(at) > 0 {
		return at[0]
	}
	return 0
}

// mark creates a marker key bound to the lease. The marker is deleted when the lease ends, which
// signals the nodes to delete the lease's keys in other keyspaces.
func (l *Lease) mark(ctx context.Context) *kv.Error {
	select {
	case l.marking <- struct{}{}:
		defer func() { <-l.marking }()
	case <-ctx.Done():
		return ended(ctx)
	}
	if l.marked && l.ctx.Err() == nil {
		return nil
	}
	// The lease's context also ends on Detach, while the lease may still exist. So send the request
	// anyway; the cluster rejects it if the lease has ended.
	_, _, err := l.shared.create(ctx, string(kv.ExpiryMark(l.id)), nil, l.id)
	l.marked = err == nil
	return err
}

// refile moves the expiry index entries to their correct due time if the commit timestamp at
// differs too much from the client's estimate. It ignores errors.
func (a *attempt) refile(ctx context.Context, at Timestamp) {
	index, err := a.view.keyspace(ctx, kv.KeyspaceExpiry)
	if err != nil {
		return
	}
	writes := a.expiring.Refiled(index, at)
	if len(writes) == 0 {
		return
	}
	call := a.client.router.NewCall()
	defer call.Release()
	call.Meter = a.run.meter
	call.Commit.Writes = writes
	call.Op = routing.Op{Key: writes[0].Key, Split: true, Request: kv.Request{Commit: &call.Commit}}
	_, _ = call.Do(ctx)
}

// expiryKeyspace returns the keyspace of the expiry index, creating it if needed.
func (s *shared) expiryKeyspace(ctx context.Context) (kv.Keyspace, *kv.Error) {
	q := &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{
		Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange, SplitAt: kv.ExpirySplitAt(),
	}}
	for failures := 0; ; failures++ {
		ks, err := s.router.OrdinaryKeyspace(ctx, kv.KeyspaceExpiry)
		if err == nil || err.Kind != kv.NotFound {
			return ks, err
		}
		_, err = s.router.Admin(ctx, "", q)
		switch {
		case err == nil:
		case err.Kind == kv.Exists:
			if !s.router.Wait(ctx, s.router.Jitter(failures)) {
				return ks, err
			}
		default:
			return ks, err
		}
	}
}
