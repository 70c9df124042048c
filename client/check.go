package client

import (
	"cmp"
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/failureorder"
	"github.com/kvd-db/kvd/kv"
)

// check is a condition on a key, apart from any write of it.
type check struct {
	key    []byte
	expect kv.Expect
}

// Check makes the commit fail with an *ExpectationError, and write nothing, unless the key meets the
// condition want. The key's leader evaluates it, so a guarded write takes one request, and does not
// conflict with changes that leave the condition true:
//
//	tx.Check(tenant, client.Exists())
//	tx.Put(order, text, client.If(client.Absent()))
//
// The condition refers to the key before the transaction, so Check must precede its writes of that key.
// A key may have several checks. A transaction without writes evaluates them by reading the keys.
func (t *Tx) Check(key []byte, want Expect) {
	c := check{slices.Clone(key), want.expect}
	t.buffer(cmp.Or(checkKey(key), want.check()), func(o *overlay) *kv.Error {
		_, written := o.find(key)
		t.checks++
		t.checkBytes += len(c.key) + len(c.expect.Value)
		t.space.checks = append(t.space.checks, c)
		return o.checkCondition(key, c.expect, written)
	})
}

// placeChecks decides who evaluates the attempt's checks. It evaluates those that no leader can, and
// leaves the others for plan. The attempt must be closed.
func (a *attempt) placeChecks(ctx context.Context) *kv.Error {
	if a.anchor == nil {
		return a.readChecks(ctx)
	}
	if _, err := a.view.keyspace(ctx, a.anchor.space.name); err != nil { // for a first map
		return err
	}
	if a.client.router.ClusterVersion() < kv.VersionSafeDefaults {
		for _, s := range a.spaces {
			s.detachExists()
		}
		return a.readChecks(ctx)
	}
	for _, s := range a.spaces {
		s.checks = slices.DeleteFunc(s.checks, s.writes.attach)
	}
	return nil
}

// attach makes a check the condition of its key's write, if that has none, and reports whether it did.
// Such writes of a hot key need not take turns. Bounds stay apart, or their failure would rank lower.
func (o *overlay) attach(c check) bool {
	b, written := o.find(c.key)
	if !written || b.expect.Kind != kv.ExpectNothing || c.expect.Kind == kv.ExpectBetween {
		return false
	}
	guarded := *b
	guarded.expect = c.expect
	o.set(&guarded)
	return true
}

// detachExists turns the condition Exists of each write into a check, because leaders of cluster
// version 12 do not know it.
func (s *space) detachExists() {
	for _, b := range s.writes.in(Range{}) {
		if b.expect.Kind == kv.ExpectPresent && b.life.Mode != kv.LifeRenew {
			s.checks = append(s.checks, check{b.key, b.expect})
			plain := *b
			plain.expect = kv.Expect{}
			s.writes.set(&plain)
		}
	}
}

// readChecks replaces the checks by reads of their keys, which a commit then validates. It returns the
// failure that a leader would report (rule C8).
func (a *attempt) readChecks(ctx context.Context) *kv.Error {
	hadRead := a.view.start() != 0
	var first *kv.Error
	for _, s := range a.sorted() {
		unmet, err := a.readChecksIn(ctx, s)
		if err != nil {
			return err
		}
		first = firstUnmet(first, unmet)
	}
	if first != nil && hadRead {
		return cmp.Or(a.validateReads(ctx), first)
	}
	return first
}

func (a *attempt) readChecksIn(ctx context.Context, s *space) (unmet, _ *kv.Error) {
	checks := s.checks
	s.checks = nil
	if len(checks) == 0 {
		return nil, nil
	}
	ks, err := a.view.keyspace(ctx, s.name)
	if err != nil {
		return nil, err
	}
	keys := make([][]byte, len(checks))
	for i, c := range checks {
		keys[i] = c.key
	}
	found, err := (&Tx{attempt: a, space: s}).fetch(ctx, keys, forUpdate{})
	if err != nil {
		return nil, err
	}
	for i, c := range checks {
		key := ks.FullKey(c.key)
		var row *kv.Row
		if found[i].found {
			row = &kv.Row{Key: key, Value: found[i].value, Version: found[i].version}
		}
		if !c.expect.Holds(row) {
			unmet = firstUnmet(unmet, kv.Unmet(key, row))
		}
	}
	return unmet, nil
}

// firstUnmet returns the failed check that takes precedence. Either may be nil.
func firstUnmet(a, b *kv.Error) *kv.Error {
	if a == nil || b != nil && failureorder.CompareKeys(b.Key, a.Key) < 0 {
		return b
	}
	return a
}

// validateReads fails with a conflict if anything that the attempt has read has changed. It writes
// nothing, and needs no write grant. The attempt must be closed.
func (a *attempt) validateReads(ctx context.Context) *kv.Error {
	plan, err := a.plan(ctx)
	if err != nil {
		return err
	}
	reads := slices.DeleteFunc(slices.Clone(plan.Reads), kv.ReadMark.IsCheck)
	_, err = a.client.router.Validate(ctx, kv.Commit{Start: plan.Start, Reads: reads, Spans: plan.Spans})
	if a.anchor == nil {
		plan.Writes = nil // plan has reserved a place for the anchor
	}
	a.learn(plan, err, a.commitClaims(plan))
	return err
}
