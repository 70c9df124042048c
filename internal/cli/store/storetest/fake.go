// Package storetest provides an in-memory Store for kvcli's tests. It has one partition per
// keyspace, creates a version for every write, and supports fault injection.
//
// It keeps all versions and never blocks, so it does not model the cluster's timing.
package storetest

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/kv"
)

// Fake is an in-memory Store.
type Fake struct {
	*cluster
	keyspace string
}

type cluster struct {
	mu        sync.Mutex
	now       kv.Timestamp
	keyspaces []kv.Keyspace
	data      map[string]*btree.BTreeG[versions] // by keyspace
	outcomes  map[kv.TxID]kv.Outcome
	moves     []kv.MoveLeader
	fault     func(op string, key []byte) error
	checks    map[kv.PartitionID]*kv.CheckAnswer

	transactions map[kv.PartitionID]*kv.TransactionsAnswer
	lifetimes    map[string]store.Lifetime // by key
	writes       int
	begun        int // number of transactions begun
	coordination coordination
	histories    map[string]*history // by keyspace
}

// versions holds the versions of one key, oldest first. A nil value is a deletion.
type versions struct {
	key  []byte
	rows []store.Pair
}

// New returns an empty cluster with the keyspace "default".
func New() *Fake {
	c := &cluster{
		now:      kv.MakeTimestamp(1_795_500_000_000, 0), // 2026-11-24T06:00:00Z
		data:     map[string]*btree.BTreeG[versions]{},
		outcomes: map[kv.TxID]kv.Outcome{},
		checks:   map[kv.PartitionID]*kv.CheckAnswer{},

		transactions: map[kv.PartitionID]*kv.TransactionsAnswer{},
		lifetimes:    map[string]store.Lifetime{},
		histories:    map[string]*history{},
		coordination: coordination{leases: map[client.LeaseID]*lease{}, holders: map[string]*lease{}},
	}
	f := &Fake{cluster: c, keyspace: "default"}
	if err := f.CreateKeyspace(context.Background(), kv.CreateKeyspace{Name: "default", Scheme: kv.SchemeRange}); err != nil {
		panic(err) // the name cannot be taken in an empty cluster
	}
	return f
}

// FailWith registers a function that is called before every operation ("get", "put", ...). If it
// returns an error, the operation fails with that error. It may also have side effects, such as
// stopping a clock.
func (c *cluster) FailWith(fault func(op string, key []byte) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = fault
}

// SetOutcome sets the result that Outcome returns for id.
func (c *cluster) SetOutcome(id kv.TxID, o kv.Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[id] = o
}

// SetCheck sets the result that Check returns for a partition.
func (c *cluster) SetCheck(a *kv.CheckAnswer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checks[a.Partition] = a
}

// SetTransactions sets the result that Transactions returns for a partition.
func (c *cluster) SetTransactions(a *kv.TransactionsAnswer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.transactions[a.Partition] = a
}

// Moves returns the leader transfers requested so far.
func (c *cluster) Moves() []kv.MoveLeader {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.moves)
}

// Writes returns the number of writes applied so far.
func (c *cluster) Writes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writes
}

// Lifetime returns the lifetime from the last PutFor of key, or zero if there was none.
func (c *cluster) Lifetime(key string) store.Lifetime {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lifetimes[key]
}

// methods maps each operation that sends one request to a partition to its method name.
var methods = map[string]string{
	"get": "read", "scan": "scan", "count": "scan", "put": "commit", "del": "commit", "cas": "commit", "add": "commit", "commit": "commit",
}

// note records an operation in the trace of ctx as a one-millisecond request to partition 10 on
// node 1.
func note(ctx context.Context, op string, err error) {
	t := store.TraceOf(ctx)
	if t == nil || methods[op] == "" {
		return
	}
	r := store.Request{
		Method: methods[op], Role: store.RoleReader, Node: nodes[0].Address, Partition: 10, Start: time.UnixMilli(int64(len(t.Requests()))), Elapsed: time.Millisecond, Err: err,
	}
	if r.Method == "commit" {
		r.Role = store.RoleAnchor
	}
	if e := kv.AsError(err); e != nil && e.Timing != nil {
		r.Spent = e.Timing.Spent
		for i := range e.Timing.Parts {
			p := &e.Timing.Parts[i]
			r.Participants = append(r.Participants, store.Request{
				Method: "prepare", Role: store.RoleParticipant, Node: nodes[p.Node-1].Address, Partition: uint64(p.Partition),
				Start: r.Start, Elapsed: p.Elapsed, Staged: p.Staged, Bytes: 30, Spent: p.Spent,
			})
		}
	}
	if err == nil {
		r.Bytes, r.Timestamp, r.Spent.Storage = 20, kv.MakeTimestamp(1_795_500_000_000, 0), 10*time.Microsecond
	}
	if op == "commit" && err == nil {
		r.Spent = kv.Spent{LockWait: 100 * time.Microsecond, Draw: 200 * time.Microsecond, Consensus: 300 * time.Microsecond}
		r.Participants = []store.Request{{
			Method: "prepare", Role: store.RoleParticipant, Node: nodes[1].Address, Partition: 11, Start: r.Start, Elapsed: 500 * time.Microsecond,
			Bytes: 30, Timestamp: r.Timestamp, Spent: kv.Spent{LockWait: 150 * time.Microsecond, Consensus: 250 * time.Microsecond},
		}}
	}
	t.Add(r)
}

// enter checks for an injected fault and a canceled context. On success, it returns with the lock
// held.
func (f *Fake) enter(ctx context.Context, op string, key []byte) (tree *btree.BTreeG[versions], err error) {
	defer func() { note(ctx, op, err) }()
	f.mu.Lock()
	fault := f.fault
	f.mu.Unlock()
	if fault != nil {
		if err := fault(op, key); err != nil {
			return nil, err
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	f.mu.Lock()
	tree = f.data[f.keyspace]
	if tree == nil {
		f.mu.Unlock()
		return nil, kv.Errorf(kv.NotFound, "keyspace %q does not exist: create it first", f.keyspace)
	}
	return tree, nil
}

// In returns a Fake for another keyspace of the same in-memory cluster.
func (f *Fake) In(keyspace string) store.Store { return &Fake{cluster: f.cluster, keyspace: keyspace} }

// Close does nothing.
func (f *Fake) Close() error { return nil }

// at returns the version of the key that is visible at b.
func (v versions) at(b store.Bound) (store.Pair, bool) {
	for _, r := range slices.Backward(v.rows) {
		if b.At == 0 || r.Version <= b.At {
			return r, r.Value != nil
		}
	}
	return store.Pair{}, false
}

// Get returns the version of a key at b.At, or the newest version if that is 0.
func (f *Fake) Get(ctx context.Context, key []byte, b store.Bound) (store.Pair, error) {
	tree, err := f.enter(ctx, "get", key)
	if err != nil {
		return store.Pair{}, err
	}
	defer f.mu.Unlock()
	v, _ := tree.Get(versions{key: key})
	p, ok := v.at(b)
	if !ok {
		return store.Pair{}, store.NotFound(key)
	}
	return p, nil
}

// Scan yields the pairs in a range as they were when the iteration began.
func (f *Fake) Scan(ctx context.Context, r store.Range) iter.Seq2[store.Pair, error] {
	return func(yield func(store.Pair, error) bool) {
		found, err := f.rows(ctx, "scan", r)
		if err != nil {
			yield(store.Pair{}, err)
			return
		}
		for _, p := range found {
			if !yield(p, nil) {
				return
			}
		}
	}
}

// Export is like Scan, and adds the expiry times of keys written with PutFor.
func (f *Fake) Export(ctx context.Context, r store.Range, o store.ExportOptions) iter.Seq2[store.Lasting, error] {
	return func(yield func(store.Lasting, error) bool) {
		for p, err := range f.Scan(ctx, r) {
			x := store.Lasting{Pair: p}
			if l := f.Lifetime(string(p.Key)); l.TTL != 0 && !o.WithoutExpiry {
				x.Expires = time.UnixMilli(p.Version.UnixMillis()).UTC().Add(l.TTL)
			}
			if !yield(x, err) {
				return
			}
		}
	}
}

func (f *Fake) rows(ctx context.Context, op string, r store.Range) ([]store.Pair, error) {
	tree, err := f.enter(ctx, op, r.Start)
	if err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	var found []store.Pair
	tree.AscendGreaterOrEqual(versions{key: r.Start}, func(v versions) bool {
		if len(r.End) > 0 && bytes.Compare(v.key, r.End) >= 0 {
			return false
		}
		if p, ok := v.at(r.Bound); ok {
			if r.KeysOnly {
				p.Value = nil
			}
			found = append(found, p)
		}
		return true
	})
	if r.Reverse {
		slices.Reverse(found)
	}
	if r.Limit > 0 && len(found) > r.Limit {
		found = found[:r.Limit]
	}
	return found, nil
}

// Count returns the number of pairs that Scan would yield.
func (f *Fake) Count(ctx context.Context, r store.Range) (int64, error) {
	found, err := f.rows(ctx, "count", r)
	return int64(len(found)), err
}

// write adds a version, which is a deletion if value is nil. The caller must hold the lock.
func (f *Fake) write(tree *btree.BTreeG[versions], key, value []byte) store.Commit {
	f.now++
	f.writes++
	v, _ := tree.Get(versions{key: key})
	v.key = slices.Clone(key)
	v.rows = append(v.rows, store.Pair{Key: v.key, Value: value, Version: f.now})
	tree.ReplaceOrInsert(v)
	id := kv.TxID{15: byte(f.writes), 14: byte(f.writes >> 8), 0: 0xab}
	f.outcomes[id] = kv.OutcomeCommitted
	return store.Commit{Version: f.now, ID: id}
}

// Put adds a new version of a key.
func (f *Fake) Put(ctx context.Context, key, value []byte) (store.Commit, error) {
	if len(value) > kv.ValueBytesMax {
		return store.Commit{}, kv.LimitError("the length of the value", kv.ValueBytesMax, int64(len(value)), "split it")
	}
	tree, err := f.enter(ctx, "put", key)
	if err != nil {
		return store.Commit{}, err
	}
	defer f.mu.Unlock()
	return f.write(tree, key, append([]byte{}, value...)), nil
}

// PutFor implements store.Data. It records the lifetime, but the key never expires.
func (f *Fake) PutFor(ctx context.Context, key, value []byte, l store.Lifetime) (store.Commit, error) {
	done, err := f.Put(ctx, key, value)
	if err == nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.lifetimes[string(key)] = l
	}
	return done, err
}

// Delete deletes the keys at one new version.
func (f *Fake) Delete(ctx context.Context, keys ...[]byte) (store.Commit, error) {
	if len(keys) > 1 {
		tx, err := f.Begin(ctx)
		if err != nil {
			return store.Commit{}, err
		}
		for _, key := range keys {
			tx.Delete(key)
		}
		return tx.Commit(ctx)
	}
	key := keys[0]
	tree, err := f.enter(ctx, "del", key)
	if err != nil {
		return store.Commit{}, err
	}
	defer f.mu.Unlock()
	return f.write(tree, key, nil), nil
}

// CompareAndSet sets a key if it meets the condition want, and otherwise fails with kv.Expectation.
func (f *Fake) CompareAndSet(ctx context.Context, key []byte, want kv.Expect, value []byte) (store.Commit, error) {
	tree, err := f.enter(ctx, "cas", key)
	if err != nil {
		return store.Commit{}, err
	}
	defer f.mu.Unlock()
	v, _ := tree.Get(versions{key: key})
	p, found := v.at(store.Bound{})
	holds := map[kv.ExpectKind]bool{
		kv.ExpectAbsent:  !found,
		kv.ExpectVersion: found && p.Version == want.Version,
		kv.ExpectValue:   found && bytes.Equal(p.Value, want.Value),
	}
	if !holds[want.Kind] {
		e := &kv.Error{Kind: kv.Expectation, Message: "the key is absent", Key: key}
		if found {
			e.Message, e.Actual = "the key is not as expected", &kv.Row{Key: key, Value: p.Value, Version: p.Version}
		}
		return store.Commit{}, e
	}
	return f.write(tree, key, append([]byte{}, value...)), nil
}

// Add adds delta to a key that holds a decimal integer, and returns the sum.
func (f *Fake) Add(ctx context.Context, key []byte, delta int64) (int64, store.Commit, error) {
	tree, err := f.enter(ctx, "add", key)
	if err != nil {
		return 0, store.Commit{}, err
	}
	defer f.mu.Unlock()
	v, _ := tree.Get(versions{key: key})
	sum := delta
	if p, ok := v.at(store.Bound{}); ok {
		n, err := strconv.ParseInt(string(p.Value), 10, 64)
		if err != nil {
			return 0, store.Commit{}, kv.Errorf(kv.Invalid, "the value is not a decimal integer, which add requires")
		}
		sum += n
	}
	return sum, f.write(tree, key, strconv.AppendInt(nil, sum, 10)), nil
}

// Outcome returns the outcome that a write or SetOutcome recorded for id.
func (f *Fake) Outcome(ctx context.Context, id kv.TxID) (kv.Outcome, error) {
	if _, err := f.enter(ctx, "outcome", nil); err != nil {
		return kv.OutcomeUnknown, err
	}
	defer f.mu.Unlock()
	return f.outcomes[id], nil
}

// OutcomeOf implements store.Outcomes. A token is "t-" followed by the ID.
func (f *Fake) OutcomeOf(ctx context.Context, token string) (kv.Outcome, error) {
	text, ok := strings.CutPrefix(token, "t-")
	id, err := kv.ParseTxID(text)
	if !ok || err != nil {
		return kv.OutcomeUnknown, kv.Errorf(kv.Invalid, "%q is not a token", token)
	}
	return f.Outcome(ctx, id)
}

// Ambiguous returns the error for a write whose response was lost.
func Ambiguous(id kv.TxID) error {
	return &store.AmbiguousError{Cause: &kv.Error{Kind: kv.Ambiguous, Message: "the response was lost", ID: id}, Token: "t-" + id.String()}
}
