package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// KeepTTL makes a Put or an Add keep the time at which the key expires, and its lease. Together
// with WithTTL, the TTL applies only if the key has none yet or it has elapsed. A rate limiter with
// a fixed window is therefore:
//
//	n, _, err := c.Add(ctx, key, 1, client.KeepTTL(), client.WithTTL(time.Minute))
//
// A key whose time is up can be read until it is deleted. Add with both options counts such a key as
// 0. With KeepTTL alone, a write deletes it.
//
// The write reads the key, so it needs read access and can conflict.
func KeepTTL() WriteOption { return func(s *writeSettings) { s.life.keep = true } }

// ExpiresAt returns the time at which a key expires, in cluster time, or false if it has no TTL. The
// time can be in the past for a key that is about to be deleted. A lease does not count as a TTL.
// ExpiresAt returns ErrNotFound if the key does not exist.
func (c *Client) ExpiresAt(ctx context.Context, key []byte) (_ time.Time, _ bool, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "expires_at", Keyspace: c.keyspace}, key)
	defer call.end(&failure)
	s := &Snapshot{keyspace: c.keyspace, snapshotState: &snapshotState{hooks: &c.hooks, view: newView(c, nil, 0)}}
	defer s.end()
	p, failure := s.Get(ctx, key)
	if was := s.view.known(); len(was) > 0 && c.recreated(ctx, was[0], kv.AsError(failure)) {
		return c.ExpiresAt(ctx, key)
	}
	if failure != nil {
		return time.Time{}, false, failure
	}
	life, err := s.view.lifetimeOf(ctx, c.keyspace, key, p.Version)
	if err != nil || life.End == 0 {
		return time.Time{}, false, typed(err)
	}
	return time.UnixMilli(life.End.UnixMillis()), true, nil
}

// Renew makes a key expire ttl from now, whether or not it had a TTL. The key keeps its value and
// its lease, but gets a new version, which watches report. Renew returns ErrNotFound if the key does
// not exist or its time is up.
func (c *Client) Renew(ctx context.Context, key []byte, ttl time.Duration) (_ Commit, failure error) {
	ctx, call := c.hooks.begin(ctx, CallInfo{Method: "renew", Keyspace: c.keyspace}, key)
	defer call.end(&failure)
	var s writeSettings
	WithTTL(ttl)(&s)
	if s.bad != nil {
		return Commit{}, typed(s.bad)
	}
	return c.updateOne(ctx, func(ctx context.Context, tx *Tx) error { return tx.renew(ctx, key, s) })
}

func (t *Tx) renew(ctx context.Context, key []byte, s writeSettings) error {
	p, err := t.GetForUpdate(ctx, key)
	if err != nil {
		return err
	}
	life, bad := t.view.lifetimeOf(ctx, t.space.name, key, p.Version)
	switch {
	case bad != nil:
		return t.failed(bad)
	case life.Over:
		return ErrNotFound
	}
	s.life.kept.Lease = life.Lease
	t.put(key, p.Value, s)
	return nil
}

// addExpiring adds to a counter that expires. It reads the counter, because a commit that spans
// partitions returns no sum.
func (c *Client) addExpiring(ctx context.Context, key []byte, s writeSettings, delta int64) (Commit, []int64, error) {
	var sum int64
	done, err := c.updateOne(ctx, func(ctx context.Context, tx *Tx) (err error) {
		sum, err = tx.addExpiring(ctx, key, s, delta)
		return err
	})
	return done, []int64{sum}, err
}

func (t *Tx) addExpiring(ctx context.Context, key []byte, s writeSettings, delta int64) (int64, error) {
	p, err := t.GetForUpdate(ctx, key)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return 0, err
	}
	found := err == nil
	if s.life.keep && p.Version == Buffered { // the overlay keeps the lifetime of the earlier write
		t.mu.Lock()
		earlier, _ := t.space.writes.find(key)
		t.mu.Unlock()
		// The count continues, unless the key's time is up and this write starts a new lifetime.
		found = !earlier.life.kept.Over || earlier.life.or(s.life).kept.Over
	} else if s.life.keep {
		before, err := t.view.lifetimeOf(ctx, t.space.name, key, p.Version)
		if err != nil {
			return 0, t.failed(err)
		}
		s.life = s.life.after(before)
		restarts := found && before.Over && !s.life.kept.Over
		found = found && !restarts
		if want := s.expect.expect; restarts && want.Kind == kv.ExpectBetween {
			// The leader would check the expired value.
			if want.Min > 0 || want.Max < 0 {
				unmet := kv.Errorf(kv.Expectation,
					"key %q has expired and counts as 0, which is out of bounds", key).
					WithRemedy("; nothing was written")
				unmet.Key = slices.Clone(key)
				return 0, typed(unmet)
			}
			s.expect = Expect{}
		}
	}
	value, bad := addTo(key, p.Value, found, delta)
	if bad != nil {
		return 0, typed(bad)
	}
	t.put(key, value, s)
	return strconv.ParseInt(string(value), 10, 64)
}

// after resolves KeepTTL, given the lifetime of the version that the write replaces.
//
// If that version's time is up, a TTL or a lease in l starts a new life. Without either, the result
// stays Over, and keepLifetimes turns the write into a deletion. Otherwise the old end takes
// precedence over the TTL in l, and a lease in l over the old one.
func (l lifetime) after(before kv.Lifetime) lifetime {
	l.keep = false
	if before.Over && l != (lifetime{}) {
		return l
	}
	l.kept = before
	if before.End != 0 {
		l.ttl = 0
	}
	if l.lease != nil {
		l.kept.Lease = 0
	}
	return l
}

// or returns the lifetime of a write with KeepTTL that follows a write with l in one transaction.
func (l lifetime) or(next lifetime) lifetime {
	both := lifetime{ttl: cmp.Or(l.ttl, next.ttl), lease: cmp.Or(next.lease, l.lease), keep: l.keep}
	if l.keep {
		return both
	}
	return both.after(l.kept)
}

// keepLifetimes resolves KeepTTL for the attempt's writes in a keyspace. It adds their keys to the
// read set, so the lifetimes are still those of the keys when the commit succeeds.
func (a *attempt) keepLifetimes(ctx context.Context, s *space) *kv.Error {
	tx := &Tx{attempt: a, space: s}
	for _, b := range s.writes.in(Range{}) {
		next := *b
		if b.life.keep {
			found, err := tx.fetch(ctx, [][]byte{b.key}, kv.Age{})
			if err != nil {
				return err
			}
			before, err := a.view.lifetimeOf(ctx, s.name, b.key, found[0].version)
			if err != nil {
				return err
			}
			next.life = b.life.after(before)
		}
		if next.life.kept.Over { // another version would keep the sweeper from deleting the key
			next = buffered{key: b.key, kind: kv.WriteDelete, expect: b.expect}
		}
		s.writes.set(&next)
	}
	return nil
}

// lifetimeAttemptTimeout is the timeout of the first attempt to query a lifetime. It doubles with
// each attempt. Any node can answer, so one that hangs must not use up the caller's time.
const lifetimeAttemptTimeout = time.Second

// lifetimeOf asks a node for the lifetime of a version that the view has read. The version of a
// missing key is 0.
func (v *view) lifetimeOf(
	ctx context.Context, keyspace string, key []byte, version Timestamp,
) (kv.Lifetime, *kv.Error) {
	ks, err := v.keyspace(ctx, keyspace)
	if err != nil {
		return kv.Lifetime{}, err
	}
	v.mu.Lock()
	v.lookedUp = ks.FullKey(key)
	v.mu.Unlock()
	if version == 0 {
		return kv.Lifetime{}, nil
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	q := &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: &kv.LifetimeQuery{
		Key:     ks.FullKey(key),
		Version: version,
		At:      v.start(),
	}}}
	for timeout := lifetimeAttemptTimeout; ; timeout *= 2 {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		a, err := v.router.Admin(attempt, "", q)
		late := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil {
			return *a.Lifetime, nil
		}
		if !late {
			return kv.Lifetime{}, err
		}
	}
}
