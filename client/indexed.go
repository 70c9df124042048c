package client

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/kv"
)

// This file is for clusters that still keep lifetimes in the expiry index: those at version 12, and those
// that are converting it (docs/design/expiry.md). The client then looks up the lifetime that a write keeps.
// At version 12, it also writes an index entry (kv.Expiry) with each expiring key.

// indexed reports whether lifetimes may be in the expiry index.
func (c *Client) indexed(ctx context.Context) bool {
	_, _ = c.ownKeyspace(ctx) // for a first map; the caller's request will report an error
	return c.router.LifetimesFrom(c.keyspace) == 0
}

// pauseMax is how long after an addition the next one relies on the refreshes that LifetimesFrom starts.
const pauseMax = time.Second

// converting reports whether an addition must look up the lifetime that it keeps, because the key's leader may
// not have it yet. At version 12, additions keep none and stay concurrent.
func (s *shared) converting(ctx context.Context, keyspace string) bool {
	if s.router.LifetimesFrom(keyspace) != 0 {
		return false
	}
	if last := s.added.Load(); last == nil || time.Since(*last) > pauseMax {
		_ = s.router.Refresh(ctx, keyspace) // the caller's request will report an error
	}
	s.added.Store(new(time.Now()))
	return s.router.ClusterVersion() >= kv.VersionSafeDefaults && s.router.LifetimesFrom(keyspace) == 0
}

// upgradedSince turns the error of a commit that has met the end of the index into a conflict, after which
// the next attempt knows of the upgrade.
func (c *Client) upgradedSince(ctx context.Context, err *kv.Error) *kv.Error {
	if err == nil || err.What != kv.RetiredIndexRule && err.Kind != kv.NotFound {
		return err
	}
	was := c.router.ClusterVersion()
	if c.router.Refresh(ctx, "") != nil ||
		err.Kind == kv.NotFound && c.router.ClusterVersion() < kv.VersionSafeDefaults {
		return err
	}
	return kv.Errorf(kv.Aborted, "the cluster was upgraded from version %d during the commit", was).
		WithRemedy("; nothing was written; try again")
}

func (c *Client) indexedExpiresAt(ctx context.Context, key []byte) (time.Time, bool, error) {
	s := &Snapshot{keyspace: c.keyspace, snapshotState: &snapshotState{hooks: &c.hooks, view: newView(c, nil, 0)}}
	defer s.end()
	p, failure := s.Get(ctx, key)
	if was := s.view.known(); len(was) > 0 && c.recreated(ctx, was[0], kv.AsError(failure)) {
		return c.indexedExpiresAt(ctx, key)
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

// writeIndexed runs a single write as a transaction. That reads a counter, because a commit that spans
// partitions returns no sum.
func (c *Client) writeIndexed(
	ctx context.Context, key []byte, w kv.Write, opts []WriteOption,
) (Commit, []int64, error) {
	s := writeSettings{expect: Expect{w.Expect}}
	for _, o := range opts {
		o(&s)
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	var sum int64
	done, err := c.Update(ctx, func(ctx context.Context, tx *Tx) error {
		if w.Derived() {
			if _, err := tx.GetForUpdate(ctx, key); err != nil && !errors.Is(err, ErrNotFound) {
				return err
			}
		}
		switch w.Kind {
		case kv.WritePut:
			tx.put(key, w.Value, s)
		case kv.WriteDelete:
			tx.delete(key, s)
		default:
			tx.add(key, w.Delta, s)
			p, _ := tx.Get(ctx, key) // from memory; the commit reports a value that is no integer
			sum, _ = strconv.ParseInt(string(p.Value), 10, 64)
		}
		return nil
	})
	return done, []int64{sum}, err
}

// index makes the attempt's writes independent of stored lifetimes. At cluster version 12, it replaces their
// lifetimes by index entries, which it returns.
func (a *attempt) index(ctx context.Context) (*locator.Expiring, *kv.Error) {
	upgraded := a.client.router.ClusterVersion() >= kv.VersionSafeDefaults
	for _, s := range a.sorted() {
		for _, b := range s.writes.in(Range{}) {
			if b.life.Mode == kv.LifeDefault && (b.kind != kv.WriteAdd || !upgraded) ||
				b.life.Mode == kv.LifeSet && b.kind == kv.WritePut {
				continue
			}
			if err := a.resolve(ctx, s, b); err != nil {
				return nil, err
			}
		}
	}
	if upgraded {
		return nil, nil
	}
	x := &locator.Expiring{ID: a.id, AsOf: a.client.router.Present()}
	for _, s := range a.sorted() {
		for _, b := range s.writes.in(Range{}) {
			ks, err := a.view.keyspace(ctx, s.name)
			if err != nil {
				return nil, err
			}
			x.Add(ks.FullKey(b.key), b.life.Lifetime)
			plain := *b
			plain.life = kv.LifeChange{}
			s.writes.set(&plain)
		}
	}
	if len(x.Entries) == 0 {
		return nil, nil
	}
	return x, a.putEntries(ctx, x)
}

func (a *attempt) putEntries(ctx context.Context, x *locator.Expiring) *kv.Error {
	index, err := lookup.Ensure(ctx, a.client.router)
	if err != nil {
		return err
	}
	anchor, err := a.view.keyspace(ctx, a.anchor.space.name)
	if err != nil {
		return err
	}
	x.Shard = lookup.Shard(a.client.router, index, anchor.FullKey(a.anchor.key), x.AsOf)
	if key := a.view.lookedUp; key != nil {
		x.Shard = locator.Home(key)
	}
	to := &a.in(index.Name).writes
	for _, w := range x.Writes(index) {
		to.set(&buffered{key: index.UserKey(w.Key), kind: w.Kind, value: w.Value})
	}
	return nil
}

// resolve turns a write that needs the stored value or lifetime into a put with its own. It adds the key to
// the read set, so both are still those of the key when the commit succeeds.
func (a *attempt) resolve(ctx context.Context, s *space, b *buffered) *kv.Error {
	all, err := (&Tx{attempt: a, space: s}).fetch(ctx, [][]byte{b.key}, forUpdate{})
	if err != nil {
		return err
	}
	stored := all[0]
	before, err := a.view.lifetimeOf(ctx, s.name, b.key, stored.version)
	if err != nil {
		return err
	}
	if before.Over {
		return a.expire(ctx, s, b.key, stored.version)
	}
	next := buffered{key: b.key, kind: kv.WritePut, expect: b.expect}
	next.life = kv.LifeChange{Mode: kv.LifeSet, Lifetime: b.life.After(before.Lifetime())}
	if next.value, _, err = b.over(stored.value, stored.found); err != nil {
		return err
	}
	if b.life.Mode == kv.LifeRenew {
		next.value = stored.value
		next.expect = kv.Expect{Kind: kv.ExpectVersion, Version: max(stored.version, 1)} // fails for a missing key
	}
	s.writes.set(&next)
	return nil
}

// expire deletes a version whose time is up, and returns the conflict after which the transaction starts over.
func (a *attempt) expire(ctx context.Context, s *space, key []byte, version Timestamp) *kv.Error {
	ks, err := a.view.keyspace(ctx, s.name)
	if err != nil {
		return err
	}
	a.releaseClaims(ctx)
	unchanged := kv.Expect{Kind: kv.ExpectVersion, Version: version}
	w := kv.Write{Kind: kv.WriteDelete, Key: ks.FullKey(key), Expect: unchanged}
	if _, _, err := a.client.commitOne(ctx, ks, key, &w); err != nil && err.Kind != kv.Expectation {
		return err
	}
	err = kv.Errorf(kv.Conflict, "it has expired")
	err.Key = w.Key
	return err
}

// lifetimeAttemptTimeout is the timeout of the first attempt to query a lifetime. It doubles with
// each attempt. Any node can answer, so one that hangs must not use up the caller's time.
const lifetimeAttemptTimeout = time.Second

// lifetimeOf asks a node for the lifetime of a version that the view has read. The version of a
// missing key is 0.
func (v *view) lifetimeOf(
	ctx context.Context, keyspace string, key []byte, version Timestamp,
) (kv.Remaining, *kv.Error) {
	ks, err := v.keyspace(ctx, keyspace)
	if err != nil {
		return kv.Remaining{}, err
	}
	v.mu.Lock()
	v.lookedUp = ks.FullKey(key)
	v.mu.Unlock()
	if version == 0 {
		return kv.Remaining{}, nil
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	for timeout := lifetimeAttemptTimeout; ; timeout *= 2 {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		life, err := lookup.Ask(attempt, v.router, ks.FullKey(key), version, v.start())
		late := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !late {
			return life, err
		}
	}
}

// refile moves the expiry index entries to their correct due time if the commit timestamp at
// differs too much from the client's estimate. It ignores errors.
func (a *attempt) refile(ctx context.Context, entries *locator.Expiring, at Timestamp) {
	index, err := a.view.keyspace(ctx, kv.KeyspaceExpiry)
	if err != nil {
		return
	}
	if writes := entries.Refiled(index, at); len(writes) > 0 {
		_ = lookup.Store{Router: a.client.router, Context: ctx, Meter: a.run.meter}.Write(writes)
	}
}
