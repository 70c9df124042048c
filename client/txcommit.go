package client

import (
	"bytes"
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// Commit commits a transaction from Client.Begin. If anything that the transaction read has
// changed, nothing is written and the error is a *ConflictError, after which the caller can start
// over. A transaction without writes sends no commit. Calling Commit inside Client.Update is an
// error, because Update commits when its function returns.
func (t *Tx) Commit(ctx context.Context) (Commit, error) {
	if t.run.managed {
		return Commit{}, typed(kv.Errorf(kv.Invalid,
			"Commit cannot be used inside Update, which commits when its function returns nil; it is for transactions from Begin"))
	}
	wasOpen := t.close()
	if !wasOpen {
		return Commit{}, ErrTxDone
	}
	ctx, call := t.client.hooks.begin(ctx, CallInfo{Method: "commit", Keyspace: t.space.name, Within: t.within}, nil)
	done, err := t.commit(ctx)
	t.view.close()
	failure := t.commitError(err)
	call.end(&failure)
	return t.run.end(ctx, t.attempt, done, failure)
}

// Rollback discards a transaction from Client.Begin. It returns ErrTxDone if the transaction has
// already ended, so it is safe to defer. Calling Rollback inside Client.Update is an error; return
// an error from the function instead.
func (t *Tx) Rollback(ctx context.Context) error {
	if t.run.managed {
		return typed(kv.Errorf(kv.Invalid,
			"Rollback cannot be used inside Update: return an error from the function to roll back"))
	}
	wasOpen := t.close()
	if !wasOpen {
		return ErrTxDone
	}
	t.view.close()
	_, _ = t.run.end(ctx, t.attempt, Commit{ID: t.ID()}, errRolledBack) // only to notify the hooks
	return nil
}

// close marks the attempt as finished, and adds its open scans to the read set. It returns false if
// it was already finished.
func (a *attempt) close() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.done
	a.done = true
	for _, m := range a.scans {
		m.note()
	}
	a.scans = nil
	return !was
}

// commit sends the attempt's writes, if any. The attempt must be closed, so that no other goroutine
// uses it.
func (a *attempt) commit(ctx context.Context) (Commit, *kv.Error) {
	done := Commit{ID: a.id}
	switch {
	case a.invalid != nil:
		return done, a.invalid
	case a.overtaken != nil:
		return done, a.overtaken
	}
	// expand, placeChecks and index add reads and writes, so they precede plan. expand also precedes the
	// tests for an anchor, because a deleted range may yield the transaction's only writes.
	if err := a.expand(ctx); err != nil {
		return done, err
	}
	if err := a.placeChecks(ctx); err != nil {
		return done, err
	}
	if a.anchor == nil { // no writes, and the reads already form a consistent state
		done.Timestamp = a.view.start()
		done.Stats.ReadKeys = a.readKeys()
		return done, a.checkOwners(ctx)
	}
	if err := a.prepareAppends(ctx, &done); err != nil {
		return done, err
	}
	var entries *locator.Expiring
	if a.adds && a.client.converting(ctx, a.anchor.space.name) || a.expires {
		err := a.markLeases(ctx)
		if err == nil && a.client.indexed(ctx) {
			entries, err = a.index(ctx)
		}
		if err != nil {
			return done, a.client.upgradedSince(ctx, unsent(err))
		}
	}
	plan, err := a.plan(ctx)
	if err != nil {
		return done, err
	}
	a.anchorAt(plan, a.client.router.Anchor(plan.Writes))
	follows, err := a.follow(ctx, plan)
	if err == nil {
		err = a.checkOwners(ctx)
	}
	if err != nil {
		return done, err
	}
	done.Stats.ReadKeys = a.readKeys()
	done.Stats.WrittenKeys = len(plan.Writes)
	if done, err = a.send(ctx, plan, follows, done); err == nil && entries != nil {
		a.refile(ctx, entries, done.Timestamp)
	}
	if entries != nil {
		err = a.client.upgradedSince(ctx, err)
	}
	return done, err
}

// readKeys returns the number of keys read by point reads.
func (a *attempt) readKeys() (n int) {
	for _, s := range a.spaces {
		n += len(s.reads.keys)
	}
	return n
}

// plan builds the whole commit, not yet divided by partition, with the anchor as its first write.
// It runs once per attempt, so the anchor key stays the same even if the session resends the commit
// with a new ID.
func (a *attempt) plan(ctx context.Context) (*kv.Commit, *kv.Error) {
	c := &kv.Commit{Age: a.run.age, Writes: make([]kv.Write, 1)}
	for _, s := range a.sorted() {
		if s.writes.count()+len(s.checks)+len(s.reads.keys)+len(s.reads.spans) == 0 {
			continue
		}
		ks, err := a.view.keyspace(ctx, s.name)
		if err != nil {
			return nil, err
		}
		for _, b := range s.writes.in(Range{}) {
			w := kv.Write{
				Kind: b.kind, Key: ks.FullKey(b.key), Value: b.value, Delta: b.delta, Expect: b.expect, Life: b.life,
			}
			if s == a.anchor.space && bytes.Equal(b.key, a.anchor.key) {
				c.Writes[0] = w
			} else {
				c.Writes = append(c.Writes, w)
			}
		}
		keys, spans := s.reads.list()
		for _, k := range keys {
			c.Reads = append(c.Reads, kv.ReadMark{Key: ks.FullKey([]byte(k))})
		}
		for i, x := range s.checks {
			c.Reads = append(c.Reads, kv.ReadMark{Key: ks.FullKey(x.key), Expect: &s.checks[i].expect})
		}
		for _, r := range spans {
			q := router.ScanQuery{Keyspace: ks, Start: r.Start, End: r.End}
			c.Spans = append(c.Spans, q.Spans()...)
		}
		if s.reads.over {
			return nil, tooManyKeys(kv.CommitKeysMax + 1)
		}
		if len(keys)+len(spans) > 0 {
			c.Start = a.view.start()
		}
	}
	return c, checkSize(c)
}

// anchorAt moves write i to the front. Any written key is a valid anchor (rule H1).
func (a *attempt) anchorAt(c *kv.Commit, i int) {
	if i == 0 {
		return
	}
	c.Writes[0], c.Writes[i] = c.Writes[i], c.Writes[0]
	key := c.Writes[0].Key
	for _, ks := range a.view.known() {
		if ks.ID == key.Keyspace() {
			a.anchor = &anchor{space: a.spaces[ks.Name], key: ks.UserKey(key)}
		}
	}
}

func tooManyKeys(n int) *kv.Error {
	return kv.LimitError("keys and ranges of one commit",
		kv.CommitKeysMax, int64(n), "read and write less in one transaction")
}

// checkSize rejects a commit that exceeds the nodes' limits.
func checkSize(c *kv.Commit) *kv.Error {
	if n := len(c.Reads) + len(c.Spans) + len(c.Writes); n > kv.CommitKeysMax {
		return tooManyKeys(n)
	}
	size := 0
	for i := range c.Writes {
		size += len(c.Writes[i].Key) + len(c.Writes[i].Value)
	}
	for i := range c.Reads {
		size += c.Reads[i].Bytes()
	}
	if size > kv.CommitBytesMax {
		return tooManyBytes(size)
	}
	return nil
}

func tooManyBytes(n int) *kv.Error {
	return kv.LimitError("bytes of one commit", kv.CommitBytesMax, int64(n), "read and write less in one transaction")
}

// send runs a commit to completion. If the response is lost, it queries the outcome, which makes it
// final.
func (a *attempt) send(
	ctx context.Context, plan *kv.Commit, follows routing.Leadership, done Commit,
) (Commit, *kv.Error) {
	worked := a.commitClaims(plan)
	call := a.client.router.NewCall()
	defer call.Release()
	call.Meter = a.run.meter
	call.Commit = *plan
	call.Op = routing.Op{Key: plan.Writes[0].Key, Split: true, FirstID: a.id, Request: kv.Request{Commit: &call.Commit}}
	call.Op.Follows = follows
	answer, err := call.Do(ctx)
	if !dependsOnReads(err) {
		a.view.claims.unconfirmed.Store(nil)
	}
	a.learn(plan, err, worked)
	named, anchor := call.Named()
	if named != nil {
		a.mu.Lock()
		a.id = named.ID
		done.ID = named.ID
		a.mu.Unlock()
		done.Stats.Partitions = 1 + len(named.Parts)
		done.Stats.OnePhase = len(named.Parts) == 0
	}
	switch {
	case err == nil:
		done.Timestamp = answer.Timestamp
	case err.Kind == kv.Ambiguous:
		done.Timestamp, err = a.settle(ctx, err, commitRef{
			id:        named.ID,
			term:      named.Term,
			asOf:      named.AsOf,
			partition: anchor,
			keyspace:  a.anchor.space.name,
			key:       a.anchor.key,
		})
	}
	return done, err
}

// settle determines the outcome of a commit whose response was lost.
func (a *attempt) settle(ctx context.Context, lost *kv.Error, of commitRef) (Timestamp, *kv.Error) {
	if ctx.Err() == nil {
		outcome, at, _ := a.client.ask(ctx, of)
		switch outcome {
		case Committed:
			return at, nil
		case Aborted:
			return 0, kv.Errorf(kv.Aborted,
				"the response to commit %s was lost, and the commit turned out to be aborted", of.id)
		}
	}
	a.client.unsettled.add(of)
	lost.Late = lost.Late || ctx.Err() == context.DeadlineExceeded
	return 0, lost
}

// commitError converts the error of a commit to this package's error types. It returns nil for nil.
func (a *attempt) commitError(err *kv.Error) error {
	if err == nil {
		return nil
	}
	if err.Kind == kv.Ambiguous {
		ref, _ := a.client.unsettled.find(a.id)
		return &AmbiguousError{ID: a.id, Token: a.client.tokenOf(ref), Cause: err}
	}
	reason := err.Message // userError adds the key, which a ConflictError has apart
	err = a.userError(err)
	switch err.Kind {
	case kv.Expectation:
		e := &ExpectationError{Key: slices.Clone(err.Key), cause: err}
		if r := err.Actual; r != nil {
			e.Found = true
			e.Actual = pairOf(r.Key, r.Value, r.Version)
		}
		return e
	case kv.Conflict, kv.Aborted:
		return &ConflictError{
			Key:      slices.Clone(err.Key),
			Reason:   reason + a.run.advice(),
			Holder:   err.ID,
			Attempts: a.number,
			cause:    err,
		}
	}
	return typed(err)
}

// userError replaces the full key in an error with the user key.
func (a *attempt) userError(err *kv.Error) *kv.Error {
	for _, ks := range a.view.known() {
		if ks.ID == err.Key.Keyspace() {
			return ks.UserError(err)
		}
	}
	return err
}

// sorted returns the attempt's keyspaces, sorted by name.
func (a *attempt) sorted() []*space {
	all := make([]*space, 0, len(a.spaces))
	for _, s := range a.spaces {
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b *space) int { return bytes.Compare([]byte(a.name), []byte(b.name)) })
	return all
}
