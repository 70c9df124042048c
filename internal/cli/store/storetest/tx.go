package storetest

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"strconv"

	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/kv"
)

// fakeTx is a transaction bound to one keyspace.
type fakeTx struct {
	*attempt
	at *Fake // the store bound to this handle's keyspace
}

// attempt holds the state that a transaction shares across keyspaces. Reads see its buffered
// writes.
type attempt struct {
	base   *Fake
	id     kv.TxID
	start  kv.Timestamp
	done   bool
	reads  []read
	writes []write
}

type read struct {
	keyspace   string
	start, end []byte
}

type write struct {
	keyspace   string
	key, value []byte // a nil value deletes
	delta      int64
	adds       bool
}

// Begin implements store.Transactions. The transaction reads the current state, and IDs are
// sequential.
func (f *Fake) Begin(ctx context.Context) (store.Tx, error) {
	if _, err := f.enter(ctx, "begin", nil); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	f.begun++
	return fakeTx{&attempt{base: f, id: kv.TxID{0: 0x3f, 1: 0x2a, 15: byte(f.begun)}, start: f.now}, f}, nil
}

// In returns the same transaction bound to another keyspace.
func (t fakeTx) In(keyspace string) store.Tx {
	return fakeTx{t.attempt, &Fake{cluster: t.base.cluster, keyspace: keyspace}}
}

// ID returns the transaction ID that Begin assigned.
func (t fakeTx) ID() kv.TxID { return t.id }

// Get reads a key from the transaction's snapshot and its buffered writes.
func (t fakeTx) Get(ctx context.Context, key []byte) (store.Pair, error) {
	end := kv.Key(key).Next()
	for p, err := range t.Scan(ctx, store.Range{Start: key, End: end}) {
		return p, err
	}
	return store.Pair{}, store.NotFound(key)
}

// Scan reads a range from the transaction's snapshot and its buffered writes. Commit validates the
// whole range.
func (t fakeTx) Scan(ctx context.Context, r store.Range) iter.Seq2[store.Pair, error] {
	return func(yield func(store.Pair, error) bool) {
		t.reads = append(t.reads, read{t.at.keyspace, r.Start, r.End})
		limit, reverse, keysOnly := r.Limit, r.Reverse, r.KeysOnly
		r.Limit, r.Reverse, r.KeysOnly, r.Bound = 0, false, false, store.Bound{At: t.start}
		found, err := t.at.rows(ctx, "get", r)
		if err != nil {
			yield(store.Pair{}, err)
			return
		}
		for _, w := range t.writes {
			if w.keyspace == t.at.keyspace && bytes.Compare(w.key, r.Start) >= 0 && (len(r.End) == 0 || bytes.Compare(w.key, r.End) < 0) {
				found = w.over(found)
			}
		}
		if reverse {
			slices.Reverse(found)
		}
		for i, p := range found {
			if keysOnly {
				p.Value = nil
			}
			if limit > 0 && i == limit || !yield(p, nil) {
				return
			}
		}
	}
}

// over returns rows with the write applied.
func (w *write) over(rows []store.Pair) []store.Pair {
	i, found := slices.BinarySearchFunc(rows, w.key, func(p store.Pair, key []byte) int { return bytes.Compare(p.Key, key) })
	value := w.value
	if w.adds {
		n := 0
		if found {
			n, _ = strconv.Atoi(string(rows[i].Value)) // the commit rejects non-numbers
		}
		value = strconv.AppendInt(nil, int64(n)+w.delta, 10)
	}
	if found {
		rows = slices.Delete(rows, i, i+1)
	}
	if value == nil {
		return rows
	}
	return slices.Insert(rows, i, store.Pair{Key: w.key, Value: value, Version: store.Buffered})
}

// Put buffers a write.
func (t fakeTx) Put(key, value []byte) {
	t.writes = append(t.writes, write{keyspace: t.at.keyspace, key: key, value: append([]byte{}, value...)})
}

// PutFor buffers a write and records its lifetime. The key never expires.
func (t fakeTx) PutFor(key, value []byte, l store.Lifetime) {
	t.Put(key, value)
	t.base.mu.Lock()
	defer t.base.mu.Unlock()
	t.base.lifetimes[string(key)] = l
}

// Delete buffers a deletion.
func (t fakeTx) Delete(key []byte) {
	t.writes = append(t.writes, write{keyspace: t.at.keyspace, key: key})
}

// Add buffers an addition of delta to a key.
func (t fakeTx) Add(key []byte, delta int64) {
	t.writes = append(t.writes, write{keyspace: t.at.keyspace, key: key, delta: delta, adds: true})
}

// Commit applies the buffered writes, unless a range that was read has changed since Begin.
func (t fakeTx) Commit(ctx context.Context) (store.Commit, error) {
	t.done = true
	done := store.Commit{Version: t.start, ID: t.id, Stats: store.Stats{Reads: len(t.reads), Writes: len(t.writes), Partitions: 1, OnePhase: true}}
	if _, err := t.base.enter(ctx, "commit", nil); err != nil {
		return store.Commit{}, err
	}
	defer t.base.mu.Unlock()
	for _, r := range t.reads {
		if p := t.overtaken(r); p != nil && len(t.writes) > 0 {
			return store.Commit{}, &kv.Error{Kind: kv.Conflict, Message: "key " + strconv.Quote(string(p.Key)) + " was written after it was read", Key: p.Key}
		}
	}
	for _, w := range t.writes {
		tree := t.base.data[w.keyspace]
		v, _ := tree.Get(versions{key: w.key})
		p, found := v.at(store.Bound{})
		if _, err := strconv.Atoi(string(p.Value)); w.adds && found && err != nil {
			return store.Commit{}, kv.Errorf(kv.Invalid, "the value is not a decimal integer, which add requires")
		}
	}
	t.apply(&done)
	return done, nil
}

// overtaken returns a version in the range r that is newer than the transaction's snapshot, or nil.
func (t fakeTx) overtaken(r read) (newer *store.Pair) {
	t.base.data[r.keyspace].AscendGreaterOrEqual(versions{key: r.start}, func(v versions) bool {
		if len(r.end) > 0 && bytes.Compare(v.key, r.end) >= 0 {
			return false
		}
		if last := &v.rows[len(v.rows)-1]; last.Version > t.start {
			newer = last
		}
		return newer == nil
	})
	return newer
}

// apply applies all writes at one version. The caller must hold the lock.
func (t fakeTx) apply(done *store.Commit) {
	if len(t.writes) == 0 {
		return
	}
	now := t.base.now + 1
	for _, w := range t.writes {
		tree := t.base.data[w.keyspace]
		t.base.now = now - 1 // Fake.write increments the clock, so all writes get the version now
		value := w.value
		if w.adds {
			v, _ := tree.Get(versions{key: w.key})
			n := 0
			if p, found := v.at(store.Bound{}); found {
				n, _ = strconv.Atoi(string(p.Value)) // validated by Commit
			}
			value = strconv.AppendInt(nil, int64(n)+w.delta, 10)
		}
		t.base.write(tree, w.key, value)
	}
	done.Version = now
	t.base.outcomes[t.id] = kv.OutcomeCommitted
}

// Rollback ends the transaction. It fails if the transaction has already ended.
func (t fakeTx) Rollback(context.Context) error {
	if t.done {
		return kv.Errorf(kv.Internal, "the attempt has already ended")
	}
	t.done = true
	return nil
}

// Again ends the transaction and begins a new one.
func (t fakeTx) Again(ctx context.Context) (store.Tx, error) {
	t.done = true
	return t.base.Begin(ctx)
}

// Snapshot returns a read-only view at the timestamp that b selects.
func (f *Fake) Snapshot(ctx context.Context, b store.Bound) (store.Snapshot, error) {
	if _, err := f.enter(ctx, "begin", nil); err != nil {
		return nil, err
	}
	defer f.mu.Unlock()
	at := f.now
	switch {
	case b.At != 0:
		at = b.At
	case b.StaleBy != 0:
		at = kv.MakeTimestamp(f.now.UnixMillis()-b.StaleBy.Milliseconds(), 0)
	}
	return fakeSnapshot{f, at}, nil
}

type fakeSnapshot struct {
	fake *Fake
	at   kv.Timestamp
}

// In returns the same snapshot bound to another keyspace.
func (s fakeSnapshot) In(keyspace string) store.Snapshot {
	return fakeSnapshot{&Fake{cluster: s.fake.cluster, keyspace: keyspace}, s.at}
}

// Timestamp returns the timestamp at which the snapshot reads.
func (s fakeSnapshot) Timestamp() kv.Timestamp { return s.at }

// Close does nothing.
func (s fakeSnapshot) Close() error { return nil }

// Get reads a key at the snapshot's timestamp.
func (s fakeSnapshot) Get(ctx context.Context, key []byte) (store.Pair, error) {
	return s.fake.Get(ctx, key, store.Bound{At: s.at})
}

// Scan reads a range at the snapshot's timestamp.
func (s fakeSnapshot) Scan(ctx context.Context, r store.Range) iter.Seq2[store.Pair, error] {
	r.Bound = store.Bound{At: s.at}
	return s.fake.Scan(ctx, r)
}
