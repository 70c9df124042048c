package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Buffered is the Version of a pair that the reading transaction has itself written but not yet
// committed.
const Buffered = ^Timestamp(0)

// Tx is one attempt of a read-write transaction, which may span any keys and keyspaces. Its reads
// see one consistent state, combined with the transaction's own writes. That state includes every
// commit that finished before the attempt began, and no commit that began after the first read
// returned. Writes are buffered in the client until the commit, which succeeds only if nothing that
// was read has changed.
//
// Client.Update passes a Tx to its function, and Client.Begin returns one that the caller must
// commit or roll back. A Tx may be used by several goroutines, which must all finish before the
// transaction ends.
type Tx struct {
	*attempt
	space *space
	peeks bool // reads are not added to the read set (Peek)
}

// attempt is the state shared by the Tx handles of one attempt in all keyspaces.
type attempt struct {
	client *Client
	view   *view
	run    *run
	within context.Context // passed to the hooks as CallInfo.Within
	// previous is the error of the attempt before this one in Update.
	previous error

	mu     sync.Mutex
	id     TxID
	number int // starting at 1
	done   bool
	spaces map[string]*space
	anchor *anchor
	// keys and bytes measure the writes in all keyspaces, until the attempt is closed.
	keys, bytes        int
	checks, checkBytes int      // the same for the calls of Check
	scans              []*merge // the open scans whose rows are not in the read set yet
	// invalid is the error of the first invalid write, which Commit returns.
	invalid *kv.Error
	// overtaken is the error of a read that can succeed only in a new attempt.
	overtaken  *kv.Error
	onCommit   []func(Commit)
	expires    bool               // a write changes a lifetime in another way than by default
	adds       bool               // a write is an addition
	leases     map[LeaseID]*Lease // those of WithLease
	owners     []*lockWaiter      // locks and leaderships to check before the commit (Tx.FenceOwner)
	unreleased *kv.Protection     // claims that the commit may not release
	appends    []kv.Key           // the placeholders of Append, by position
}

// space holds a transaction's reads and writes in one keyspace.
type space struct {
	name   string
	writes overlay
	checks []check
	reads  readSet

	appended bool // a write is an append
}

// anchor is the written key whose partition decides the outcome. It is the first key written,
// unless the commit picks another.
type anchor struct {
	space *space
	key   []byte
}

func newAttempt(c *Client, r *run, id TxID, number int) *Tx {
	a := &attempt{
		client: c,
		run:    r,
		within: r.hooked,
		view:   newView(c, r.meter, 0),
		id:     id,
		number: number,
		spaces: map[string]*space{},
	}
	a.view.claims = claims{
		age: r.age, hot: &c.hot, lasts: r.settings.protection, working: time.Now(), readsPending: r.managed,
	}
	if r.losses.count > 0 {
		a.view.claims.keys, a.view.claims.all = r.losses.next(&c.hot, r.settings.protection)
		a.unreleased = a.view.claims.all
	}
	a.view.present = true
	a.view.opened = c.router.Keyspaces()
	if !r.managed {
		a.view.releaseOnGC()
	}
	r.latest.Store(a)
	return &Tx{attempt: a, space: a.in(c.keyspace)}
}

// in returns the attempt's state for a keyspace, creating it if needed. a.mu must be held unless
// the attempt is not shared.
func (a *attempt) in(keyspace string) *space {
	s := a.spaces[keyspace]
	if s == nil {
		s = &space{name: keyspace}
		a.spaces[keyspace] = s
	}
	return s
}

// In returns a handle to the same transaction for another keyspace.
func (t *Tx) In(keyspace string) *Tx {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &Tx{attempt: t.attempt, space: t.in(keyspace)}
}

// ID returns the attempt's transaction ID, for Client.Outcome and for logs. If this ID can no
// longer commit, for example after a leader change, the commit is resent with a new ID. The ID in
// the Commit or its error is authoritative.
func (t *Tx) ID() TxID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.id
}

// Attempt returns the number of this attempt, starting at 1.
func (t *Tx) Attempt() int { return t.number }

// Timestamp returns the timestamp of the state that this attempt reads. It may send a request, and
// fixes that state as a first read does. Pass the result to At to read the same state elsewhere, without
// the transaction's own writes. Those get a later timestamp at the commit.
//
// Transactions can share a timestamp, so it is not a unique ID. Append Tx.ID to make one.
func (t *Tx) Timestamp(ctx context.Context) (_ Timestamp, failure error) {
	ctx, call := t.client.hooks.begin(ctx, CallInfo{Method: "timestamp", Keyspace: t.space.name, Within: t.within}, nil)
	defer call.end(&failure)
	t.mu.Lock()
	done := t.done
	t.mu.Unlock()
	if done {
		return 0, ErrTxDone
	}
	if err := t.view.fixTimestamp(ctx, t.space.name); err != nil {
		return 0, t.failed(err)
	}
	return t.view.timestamp(), nil
}

// OnCommit registers fn to be called only if the transaction commits. Use it for side effects that
// must not happen more than once, such as sending a message. The functions run in the order of
// registration, before Update or Commit returns.
func (t *Tx) OnCommit(fn func(Commit)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onCommit = append(t.onCommit, fn)
}

// Put sets a key. It copies key and value. Like all writes, it is buffered until the commit and
// returns no error: an invalid key or value makes the commit fail instead. Writes after the end of
// the transaction are ignored. A write through the Tx of an earlier attempt makes the commit fail.
func (t *Tx) Put(key, value []byte, opts ...WriteOption) {
	t.put(slices.Clone(key), slices.Clone(value), writeSettingsOf(opts))
}

func (t *Tx) put(key, value []byte, s writeSettings) {
	life, err := s.life(kv.WritePut)
	t.write(key, cmp.Or(checkKey(key), checkValue(value), err), func(o *overlay) *kv.Error {
		t.noteLife(life, s.lease)
		return o.put(key, value, kv.WritePut, s.expect.expect, life)
	})
}

// noteLife records what the commit must prepare for a write's lifetime. lease may be nil. a.mu must be held.
func (a *attempt) noteLife(life kv.LifeChange, lease *Lease) {
	a.expires = a.expires || life.Mode != kv.LifeDefault
	if lease == nil {
		return
	}
	if a.leases == nil {
		a.leases = map[LeaseID]*Lease{}
	}
	a.leases[lease.id] = lease
}

// Delete deletes a key. It is not an error if the key does not exist.
func (t *Tx) Delete(key []byte, opts ...WriteOption) { t.delete(key, writeSettingsOf(opts)) }

func (t *Tx) delete(key []byte, s writeSettings) {
	key = slices.Clone(key)
	life, err := s.life(kv.WriteDelete)
	t.write(key, cmp.Or(checkKey(key), err), func(o *overlay) *kv.Error {
		return o.put(key, nil, kv.WriteDelete, s.expect.expect, life)
	})
}

// Add adds delta to a key that holds a decimal integer. A missing key counts as 0, and the key keeps its
// TTL and lease, unless an option says otherwise. Add does not read the key, so transactions that only
// add to a key do not conflict. Reading the sum within the transaction counts as an ordinary read, and
// can conflict.
func (t *Tx) Add(key []byte, delta int64, opts ...WriteOption) {
	t.add(key, delta, writeSettingsOf(opts))
}

// AddIf is short for Add with the option If(want). The key's leader checks the condition, so a
// transfer needs no read:
//
//	tx.AddIf(from, client.AtLeast(amount), -amount)
//	tx.Add(to, amount)
//
// The condition refers to the key before the transaction, so AddIf must be the key's first write.
func (t *Tx) AddIf(key []byte, want Expect, delta int64) { t.Add(key, delta, If(want)) }

func (t *Tx) add(key []byte, delta int64, s writeSettings) {
	key = slices.Clone(key)
	life, err := s.life(kv.WriteAdd)
	t.write(key, cmp.Or(checkKey(key), err), func(o *overlay) *kv.Error {
		t.noteLife(life, s.lease)
		t.adds = true
		return o.add(key, delta, s.expect.expect, life)
	})
}

// DeleteRange deletes all keys in a range, except for the fences that the transaction passes (see
// Fence). The commit scans the range at the transaction's timestamp to find the keys, which counts as
// a read of the range. It fails with a LimitError if there are more than kv.CommitKeysMax;
// Client.DeleteInBatches has no limit.
//
// The zero Range, an empty prefix and an empty bound make the commit fail (see Range).
func (t *Tx) DeleteRange(r Range) {
	if err := r.checkDeletion(); err != nil {
		t.write(nil, err, nil)
		return
	}
	if r.empty() {
		return
	}
	r = r.clone()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.writable() {
		_ = t.edit(func(o *overlay) *kv.Error { o.clear(r); return nil })
	}
}

// DeletePrefix is short for DeleteRange(Prefix(p)).
func (t *Tx) DeletePrefix(p []byte) { t.DeleteRange(Prefix(p)) }

// writable reports whether the attempt is open. If a later attempt is open instead, it makes that one
// fail, because it would commit without the write. a.mu must be held.
func (a *attempt) writable() bool {
	// An earlier attempt's mu is always locked before a later one's, so this cannot deadlock.
	if next := a.run.latest.Load(); a.done && next != a {
		next.mu.Lock()
		defer next.mu.Unlock()
		if !next.done && next.invalid == nil {
			next.invalid = kv.Errorf(kv.Invalid,
				"attempt %d of the transaction wrote through the Tx of attempt %d: use only the current Tx", next.number, a.number)
		}
	}
	return !a.done
}

// write buffers one write, unless it is invalid.
func (t *Tx) write(key []byte, invalid *kv.Error, do func(*overlay) *kv.Error) {
	t.buffer(invalid, func(o *overlay) *kv.Error {
		err := do(o)
		if err == nil && t.anchor == nil {
			t.anchor = &anchor{space: t.space, key: key}
		}
		return err
	})
}

// buffer calls do with t.mu held, unless the write or check is invalid. An error makes the commit fail.
func (t *Tx) buffer(invalid *kv.Error, do func(*overlay) *kv.Error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.writable() {
		return
	}
	if invalid == nil {
		invalid = t.checkWriteLimits()
	}
	if invalid == nil {
		invalid = t.edit(do)
	}
	t.invalid = cmp.Or(t.invalid, invalid)
}

// edit changes the writes in t's keyspace, and updates the attempt's totals. t.mu must be held.
func (t *Tx) edit(do func(*overlay) *kv.Error) *kv.Error {
	o := &t.space.writes
	keys, bytes := o.count(), o.bytes
	err := do(o)
	t.keys += o.count() - keys
	t.bytes += o.bytes - bytes
	return err
}

// checkWriteLimits rejects further writes once the buffer exceeds the limits of a commit, so that a
// transaction that is bound to fail cannot exhaust memory. a.mu must be held.
func (a *attempt) checkWriteLimits() *kv.Error {
	switch {
	case max(a.keys, a.checks) > kv.CommitKeysMax:
		return tooManyKeys(max(a.keys, a.checks))
	case max(a.bytes, a.checkBytes) > kv.CommitBytesMax:
		return tooManyBytes(max(a.bytes, a.checkBytes))
	}
	return nil
}
