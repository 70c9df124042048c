package client

import (
	"context"
	"net/url"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Join is like Group.Join, with a lease that the caller renews. It returns the member's epoch.
func (d delegate) Join(ctx context.Context, g *Group, m Member, lease LeaseID) (uint64, error) {
	if err := g.checkMember(m.Name); err != nil {
		return 0, typed(err)
	}
	// Otherwise a late duplicate of a replaced member's call would revoke its successor.
	if _, err := d.LookUpLease(ctx, lease); err != nil {
		return 0, err
	}
	epoch, err := g.enter(ctx, m, lease)
	return uint64(epoch), typed(err)
}

// UpdateMember is like Membership.Update. It returns the member's epoch.
func (delegate) UpdateMember(ctx context.Context, g *Group, m Member, lease LeaseID) (_ uint64, failure error) {
	var err *kv.Error
	if m.Epoch, err = g.epochOf(ctx, m.Name, lease); err == nil {
		err = g.update(ctx, m, lease, m.Data)
	}
	return m.Epoch, typed(err)
}

func (g *Group) checkMember(name string) *kv.Error {
	if name == "" {
		return kv.Errorf(kv.Invalid, "member name must not be empty")
	}
	return g.check()
}

// epochOf returns the epoch of a member, which must have joined with the lease.
func (g *Group) epochOf(ctx context.Context, name string, lease LeaseID) (uint64, *kv.Error) {
	if err := g.checkMember(name); err != nil {
		return 0, err
	}
	row, err := g.shared.row(ctx, g.members()+url.PathEscape(name))
	if err == nil && row.Lease != lease {
		err = kv.Errorf(kv.NoLease, "%q is not a member of group %q with lease %s: join first",
			name, g.name, kv.DescribeLease(lease))
	}
	return uint64(row.CreateRevision), err
}

// row reads a key of the lease keyspace without its value. The result is zero if the key is absent.
func (s *shared) row(ctx context.Context, key string) (kv.KeyValue, *kv.Error) {
	return s.oldest(ctx, func(ks kv.Keyspace) kv.Keys { return kv.Keys{Key: ks.FullKey([]byte(key))} })
}

// oldest is like row, for the key that was created first among several.
func (s *shared) oldest(ctx context.Context, keys func(kv.Keyspace) kv.Keys) (kv.KeyValue, *kv.Error) {
	a, err := s.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		return &kv.RevisionedRequest{Range: &kv.Range{
			Keys:      keys(ks),
			Sort:      kv.SortCreateRevision,
			Limit:     1,
			KeysOnly:  true,
			Uncounted: true,
		}}
	})
	if err != nil || len(a.Result.Rows) == 0 {
		return kv.KeyValue{}, err
	}
	return a.Result.Rows[0], nil
}

// turnOf returns a contender's position in its queue. The key depends only on the contender, so
// every node finds it.
func (d delegate) turnOf(c kv.Contender) *lockWaiter {
	g := d.Group(c.Group)
	t := &lockWaiter{shared: d.shared, prefix: g.locks()}
	name := leaseName(c.Lease)
	if c.Member != "" {
		t.prefix = g.elections()
		name = name + "-" + url.PathEscape(c.Member)
	}
	t.key = t.prefix + name
	return t
}

// Holder returns the token and the lease of the holder of a group's lock, or of its leader. Both are
// 0 if there is none.
func (delegate) Holder(ctx context.Context, g *Group, leader bool) (token uint64, _ LeaseID, _ error) {
	if err := g.check(); err != nil {
		return 0, 0, typed(err)
	}
	prefix := g.locks()
	if leader {
		prefix = g.elections()
	}
	row, err := g.shared.oldest(ctx, func(ks kv.Keyspace) kv.Keys { return withPrefix(ks, prefix) })
	return uint64(row.CreateRevision), row.Lease, typed(err)
}

// Owns reports whether a contender is first in its queue, with the token unless that is 0.
func (d delegate) Owns(ctx context.Context, c kv.Contender, token uint64) (bool, error) {
	if err := d.Group(c.Group).check(); err != nil {
		return false, typed(err)
	}
	t, own := d.turnOf(c), ""
	first, err := d.oldest(ctx, func(ks kv.Keyspace) kv.Keys {
		own = string(ks.FullKey([]byte(t.key)))
		return withPrefix(ks, t.prefix)
	})
	return err == nil && string(first.Key) == own && (token == 0 || token == uint64(first.CreateRevision)), typed(err)
}

// recheckEvery is the interval at which a waiting contender checks that it is still queued. Its
// caller learns of the end of the lease sooner, by renewing it.
const recheckEvery = 10 * time.Second

// Acquire queues a contender unless it is queued already, and waits until it is first. It returns
// the fencing token, or 0 if waiting ended first or the contender was removed from the queue.
// waiting must be derived from ctx. When it ends, the contender leaves the queue unless stay is set.
// After an error, the contender may still be queued. about is stored with its place in the queue: the
// member's name for an election, and an encoded queues.Process for a lock.
func (d delegate) Acquire(ctx, waiting context.Context, c kv.Contender, about string, stay bool) (uint64, error) {
	t, err := d.enqueue(ctx, c, about)
	for err == nil {
		var space kv.Keyspace
		var a *kv.RevisedAnswer
		if space, a, err = t.predecessor(ctx); err != nil && err.Kind == kv.NoLease {
			_, ended := d.LookUpLease(ctx, c.Lease)
			return 0, ended
		}
		switch {
		case err != nil:
		case len(a.Results[0].Rows) == 0:
			return uint64(t.created), nil
		case waiting.Err() == nil:
			poll, cancel := context.WithCancel(waiting)
			timer := time.AfterFunc(recheckEvery, cancel)
			err = t.waitFor(poll, space, a.Results[0].Rows[0].Key, a.Revision)
			if poll.Err() != nil {
				err = nil
			}
			timer.Stop()
			cancel()
		case stay:
			return 0, nil
		default:
			var left bool
			left, err = t.withdraw(ctx, &a.Results[0].Rows[0])
			if left {
				return 0, nil
			}
		}
	}
	return 0, typed(err)
}

func (d delegate) enqueue(ctx context.Context, c kv.Contender, about string) (*lockWaiter, *kv.Error) {
	err := d.Group(c.Group).check()
	if err == nil && c.Member != "" {
		_, err = d.Group(c.Group).epochOf(ctx, c.Member, c.Lease)
	}
	if err != nil {
		return nil, err
	}
	t := d.turnOf(c)
	created, found, err := t.shared.create(ctx, t.key, []byte(about), c.Lease)
	if found != nil {
		err = kv.Errorf(kv.Invalid,
			"key %q was written with lease %s by a client that is not taking a turn: use a new lease",
			t.key, kv.DescribeLease(found.Lease))
	}
	t.created = created
	return t, err
}

// withdraw leaves the queue, but only while an older key is still in it. The contender may have
// repeated its call at another node, and must not lose a lock that it was granted there.
func (t *lockWaiter) withdraw(ctx context.Context, older *kv.KeyValue) (left bool, _ *kv.Error) {
	a, err := t.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		k := ks.FullKey([]byte(t.key))
		q := ifCreatedAt(k, t.created, []kv.Operation{{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: k}}}}, nil)
		x := q.Transaction
		x.Compares = append(x.Compares, ifCreatedAt(older.Key, older.CreateRevision, nil, nil).Transaction.Compares...)
		return q
	})
	return err == nil && a.Succeeded, err
}

// Release removes a contender from its queue, whether or not it is first. If token is not 0, it
// does so only for the turn with that token.
func (d delegate) Release(ctx context.Context, c kv.Contender, token uint64) error {
	t := d.turnOf(c)
	err := d.Group(c.Group).check()
	if err == nil && token == 0 { // the deletion is retried, so it must not match a later turn
		var row kv.KeyValue
		row, err = t.shared.row(ctx, t.key)
		token = uint64(row.CreateRevision)
	}
	if err == nil && token != 0 {
		err = t.shared.remove(ctx, t.key, kv.Revision(token))
	}
	return typed(err)
}
