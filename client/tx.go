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
	keys, bytes int
	scans       []*merge // the open scans whose rows are not in the read set yet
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
	var s writeSettings
	for _, o := range opts {
		o(&s)
	}
	t.put(slices.Clone(key), slices.Clone(value), s)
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
func (t *Tx) Delete(key []byte) {
	key = slices.Clone(key)
	t.write(key, checkKey(key), func(o *overlay) *kv.Error {
		return o.put(key, nil, kv.WriteDelete, kv.Expect{}, kv.LifeChange{})
	})
}

// Add adds delta to a key that holds a decimal integer. A missing key counts as 0, and the key keeps its
// TTL and lease. Add does not read the key, so transactions that only add to a key do not conflict.
// Reading the sum within the transaction counts as an ordinary read, and can conflict.
func (t *Tx) Add(key []byte, delta int64) { t.add(key, delta, writeSettings{}) }

// AddIf is like Add, but the commit fails with an *ExpectationError, and writes nothing, unless the
// key meets the condition want. The key's leader checks the condition, so a transfer needs no read:
//
//	tx.AddIf(from, client.AtLeast(amount), -amount)
//	tx.Add(to, amount)
//
// The condition refers to the key before the transaction, so AddIf must be the key's first write.
func (t *Tx) AddIf(key []byte, want Expect, delta int64) {
	t.add(key, delta, writeSettings{expect: want, bad: want.check()})
}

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
	if invalid != nil {
		if t.invalid == nil {
			t.invalid = invalid
		}
		return
	}
	if t.anchor == nil {
		t.anchor = &anchor{space: t.space, key: key}
	}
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
	case a.keys > kv.CommitKeysMax:
		return tooManyKeys(a.keys)
	case a.bytes > kv.CommitBytesMax:
		return tooManyBytes(a.bytes)
	}
	return nil
}

// known is the local knowledge about a key, from buffered writes and cached reads. ok is false if
// the key must be fetched from the store.
type known struct {
	write *buffered // nil if the key was not written
	base  seen
	ok    bool
}

// lookup returns the local knowledge about a key. t.mu must be held.
func (t *Tx) lookup(key []byte) (k known) {
	b, written := t.space.writes.find(key)
	switch {
	case written && b.kind != kv.WriteAdd:
		return known{write: b, ok: true}
	case written:
		k.write = b
	case t.space.writes.isCleared(key):
		return known{ok: true}
	}
	k.base, k.ok = t.space.reads.key(key)
	return k
}

// pair returns the key as the transaction sees it. Version is 0 if the key does not exist.
func (k *known) pair(key []byte) (Pair, *kv.Error) {
	if k.write == nil {
		if !k.base.found {
			return pairOf(key, nil, 0), nil
		}
		return pairOf(key, k.base.value, k.base.version), nil
	}
	value, there, err := k.write.over(k.base.value, k.base.found)
	if err != nil || !there {
		return pairOf(key, nil, 0), err
	}
	return pairOf(key, value, Buffered), nil
}

// Get reads one key. It returns ErrNotFound if the key does not exist.
func (t *Tx) Get(ctx context.Context, key []byte) (Pair, error) {
	return t.getOne(ctx, key, 0)
}

func (t *Tx) getOne(ctx context.Context, key []byte, claimed int) (_ Pair, failure error) {
	ctx, call := t.client.hooks.begin(ctx, CallInfo{Method: "get", Keyspace: t.space.name, Within: t.within}, key)
	defer call.end(&failure)
	pairs, err := t.get(ctx, claimed, key)
	if err != nil {
		return Pair{}, err
	}
	if pairs[0].Version == 0 {
		return Pair{}, ErrNotFound
	}
	return pairs[0], nil
}

// GetForUpdate is like Get, and also claims the key for a following write. Transactions that claim
// the same key proceed one at a time, oldest first. Younger writers of the key wait until this
// transaction commits or the claim expires after 0.1 to 0.2 seconds.
//
// A claim is not a lock: the commit still validates that the key is unchanged, as for every read.
// After repeated conflicts, Update claims keys automatically, so GetForUpdate is useful only
// for keys that are known to be heavily contended.
func (t *Tx) GetForUpdate(ctx context.Context, key []byte) (Pair, error) {
	return t.getOne(ctx, key, 1)
}

// GetMany returns a Pair for each key, in the order of keys. The Pair of a missing key has Version
// 0.
func (t *Tx) GetMany(ctx context.Context, keys ...[]byte) ([]Pair, error) {
	return t.getMany(ctx, 0, keys)
}

// GetManyForUpdate claims the keys of update as GetForUpdate does, and reads them and others as GetMany
// does. The pairs of update come first. As the transaction's first read, it takes one request if the keys
// lie in one partition.
func (t *Tx) GetManyForUpdate(ctx context.Context, update [][]byte, others ...[]byte) ([]Pair, error) {
	return t.getMany(ctx, len(update), slices.Concat(update, others))
}

func (t *Tx) getMany(ctx context.Context, claimed int, keys [][]byte) (_ []Pair, failure error) {
	info := CallInfo{Method: "get_many", Keyspace: t.space.name, Size: len(keys), Within: t.within}
	ctx, call := t.client.hooks.begin(ctx, info, nil)
	defer call.end(&failure)
	if len(keys) == 0 {
		return nil, nil
	}
	return t.get(ctx, claimed, keys...)
}

// get reads keys, and claims the given number of them, from the first on.
func (t *Tx) get(ctx context.Context, claimed int, keys ...[]byte) ([]Pair, error) {
	for _, k := range keys {
		if err := checkKey(k); err != nil {
			return nil, typed(err)
		}
	}
	all := make([]known, len(keys))
	var missing [][]byte
	var places []int
	t.mu.Lock()
	if t.done {
		t.mu.Unlock()
		return nil, ErrTxDone
	}
	for i, k := range keys {
		all[i] = t.lookup(k)
		if !all[i].ok {
			missing, places = append(missing, k), append(places, i)
		}
	}
	t.mu.Unlock()
	if len(missing) > 0 {
		claimed, _ = slices.BinarySearch(places, claimed)
		found, err := t.fetch(ctx, missing, forUpdate{t.run.age, claimed})
		if err != nil {
			return nil, t.failed(err)
		}
		for i, p := range places {
			all[p].base = found[i]
		}
	}
	pairs := make([]Pair, len(keys))
	for i := range all {
		var err *kv.Error
		if pairs[i], err = all[i].pair(keys[i]); err != nil {
			return nil, typed(err)
		}
	}
	return pairs, nil
}

// fetch reads keys from the store and adds them to the read set.
func (t *Tx) fetch(ctx context.Context, keys [][]byte, u forUpdate) ([]seen, *kv.Error) {
	ks, err := t.view.keyspace(ctx, t.space.name)
	if err != nil {
		return nil, err
	}
	found, err := t.view.getMany(ctx, ks, keys, u)
	if err != nil || t.peeks {
		return found, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, k := range keys {
		t.space.reads.note(k, found[i])
	}
	return found, nil
}

// failed converts the error of a read for the caller. It records an error that requires a new
// attempt, so that the attempt cannot commit even if the transaction's function ignores the error.
func (t *Tx) failed(err *kv.Error) error {
	if err.Kind == kv.TooOld || err.Kind == kv.Conflict {
		t.mu.Lock()
		if t.overtaken == nil {
			t.overtaken = err
		}
		t.mu.Unlock()
	}
	return typed(t.explain(err))
}
