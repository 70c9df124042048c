package client

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// A key that expires is written together with an entry of an index, which says when it is to go (kv.Expiry). The nodes do the rest.

// lifetime is how long a key stays; the zero one is for ever. With both parts, the first one counts that ends.
type lifetime struct {
	ttl   time.Duration
	lease *Lease
}

// check refuses what no key can have. The time is in whole milliseconds, as the oracle's.
func (l *lifetime) check() *kv.Error {
	switch {
	case l.ttl <= 0:
		return kv.Errorf(kv.Invalid, "a time to live of %v: it must be above 0; without WithTTL a key stays", l.ttl)
	case l.ttl > kv.TTLMax:
		return kv.Errorf(kv.Invalid, "a time to live of %v: the most is %v; without WithTTL a key stays", l.ttl, kv.TTLMax)
	}
	l.ttl = (l.ttl + time.Millisecond - 1).Truncate(time.Millisecond)
	return nil
}

// putExpiring is a Put with a lifetime: a transaction over the key and its entry.
func (c *Client) putExpiring(ctx context.Context, key []byte, s writeSettings, value []byte) (Commit, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, kv.RequestTimeoutDefault)
		defer cancel()
	}
	return c.Update(ctx, func(_ context.Context, tx *Tx) error {
		tx.put(key, value, s)
		return nil
	})
}

// expiring is the entries of a transaction.
type expiring struct {
	any bool // there will be some
	session.Expiring
}

// expire writes an entry for each key that is to expire.
func (a *attempt) expire(ctx context.Context) *kv.Error {
	index, err := a.client.expiryKeyspace(ctx)
	if err != nil {
		return err
	}
	anchor, err := a.view.keyspace(ctx, a.anchor.space.name)
	if err != nil {
		return err
	}
	x := &a.expiring
	x.Expiring = session.Expiring{ID: a.id, AsOf: a.client.router.Present()}
	if at := index.UserKey(a.client.router.Beside(anchor.FullKey(a.anchor.key), index.Span(), binary.LittleEndian.Uint64(a.id[:]))); len(at) > 0 {
		x.Shard = at[0]
	}
	for _, s := range a.sorted() {
		for _, b := range s.writes.in(Range{}, false) {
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

// mark has the nodes hear of the end of a lease that has keys outside of its own keyspace: the mark is deleted then.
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
	// Else the cluster says whether the lease has ended: it may have been detached.
	_, _, err := l.shared.create(ctx, string(kv.ExpiryMark(l.id)), nil, l.id)
	l.marked = err == nil
	return err
}

// refile puts the entries in their right place, if they are not.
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
	call.Op = session.Op{Key: writes[0].Key, Split: true, Request: kv.Request{Commit: &call.Commit}}
	_, _ = call.Do(ctx)
}

// expiryKeyspace is the index. It is made if there is none yet.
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
		case err == nil || err.Kind == kv.Exists && s.router.Wait(ctx, s.router.Jitter(failures)):
		case err.Kind == kv.Invalid: // the core is led by a node that does not know the name
			return ks, kv.Errorf(kv.Unavailable, "keys can expire once all nodes of the cluster run a kvd that speaks version %d", kv.VersionRevisioned)
		default:
			return ks, err
		}
	}
}
