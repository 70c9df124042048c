package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

var (
	indexedKeyspace = kv.KeyspaceID(2).For(kv.SchemeRevisioned)
	indexedSpan     = kv.Keyspace{ID: indexedKeyspace}.Span()
)

// indexedHistory writes random revisions to e and returns their model. The indexes have gaps: the
// first revisions, skipped revisions, late batches and revisions with too many keys.
func indexedHistory(t *testing.T, e *Engine, rng *rand.Rand, newest kv.Timestamp) *modelReplica {
	m := &modelReplica{versions: map[string][]Version{}}
	b := e.NewBatch()
	for ts := kv.Timestamp(2); ts <= newest; ts += kv.Timestamp(1 + rng.IntN(50)/49) {
		if ts > 20 {
			e.EnableIndexes()
		}
		keys, padding := 1+rng.IntN(4)*rng.IntN(3), rng.IntN(2)*rng.IntN(200)
		if rng.IntN(100) == 0 {
			keys, padding = 100, 1000
		}
		for i := range keys {
			k := kv.MakeKey(indexedKeyspace, fmt.Appendf(nil, "%d/%d/%*s", i, rng.IntN(20), padding/100*100, ""))
			v := Version{Timestamp: ts, ID: kv.TxID{15: byte(rng.IntN(2) * (99 - i))}, Tombstone: rng.IntN(5) == 0}
			if v.Tombstone {
				must(t, b.Delete(k, ts, v.ID))
			} else {
				v.Value = bytes.Repeat(fmt.Appendf(nil, "%05d%05d", ts, i), []int{0, 1, 10, 204, 500}[rng.IntN(5)])
				must(t, b.Put(k, ts, v.ID, v.Value))
			}
			m.write(k, v)
		}
		switch rng.IntN(40) {
		case 0:
			b.Late()
		case 1: // another keyspace interrupts the list
			must(t, b.Put(kv.MakeKey(indexedKeyspace+1, nil), ts, kv.TxID{}, nil))
		case 2:
			must(t, e.Flush())
		case 3, 4, 5, 6, 7, 8, 9:
			must(t, b.Commit())
			b = e.NewBatch()
		}
	}
	must(t, b.SetReplicaState(2, &ReplicaState{Descriptor: kv.Descriptor{Partition: 2, Span: indexedSpan}}))
	must(t, b.Commit())
	return m
}

// checkIndexedReads compares the reads that use the indexes with the model.
func checkIndexedReads(t *testing.T, e *Engine, m *modelReplica, rng *rand.Rand, oldest, newest kv.Timestamp) {
	t.Helper()
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()
	revision := func() kv.Timestamp { return oldest + kv.Timestamp(rng.IntN(int(newest-oldest)+20)) }
	for range 30 {
		s := indexedSpan
		if first := rng.IntN(6); first < 4 {
			s = kv.Span{Start: kv.MakeKey(indexedKeyspace, fmt.Append(nil, first)), End: kv.MakeKey(indexedKeyspace, fmt.Append(nil, first, "/", 1+rng.IntN(9)))}
		}
		size, upTo := []int{1, 200, 3000, 20_000, 1 << 20}[rng.IntN(5)], revision()
		for after, more := revision(), true; more; {
			want, wantComplete := m.changesAfter(s, after, upTo, size)
			got, complete, err := r.ChangesAfter(s, after, upTo, size)
			if err != nil || complete != wantComplete || !sameChanges(got, want) {
				t.Fatalf("from %d to %d, %d bytes: got %d changes up to %d, %v; want %d up to %d", after, upTo, size, len(got), complete, err, len(want), wantComplete)
			}
			more, after = complete < upTo && rng.IntN(10) > 0, complete
		}

		a := ScanArgs{Span: s, Timestamp: revision(), Reverse: rng.IntN(2) == 0}
		want, _, _, err := r.Scan(a)
		must(t, err)
		a.ValueBytes = headValueBytes + rng.IntN(3) - 1
		got, _, _, err := r.Scan(a)
		must(t, err)
		if !slices.EqualFunc(got, want, func(g, w kv.Row) bool {
			return bytes.Equal(g.Key, w.Key) && g.Version == w.Version && bytes.Equal(g.Value, w.Value[:min(len(w.Value), a.ValueBytes)])
		}) {
			t.Fatalf("the scan %+v does not return the beginnings of the values", a)
		}
		for _, w := range want {
			v, _, err := r.Beginning(w.Key, a.Timestamp)
			if err != nil || v.Timestamp != w.Version || !bytes.HasPrefix(w.Value, v.Value) || v.Cut != (len(v.Value) < len(w.Value)) || v.Cut && len(v.Value) < headValueBytes {
				t.Fatalf("the beginning of %q at %d is %+v, %v", w.Key, a.Timestamp, v, err)
			}
		}
	}
}

// countEntries returns how many engine keys of a kind the indexed keyspace has, with values of at
// least the given length.
func countEntries(t *testing.T, e *Engine, kind byte, valueBytes int) (n int) {
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()
	r.setBounds(spanBounds(kind, indexedSpan))
	for ok := r.it.First(); ok; ok = r.it.Next() {
		if v := r.it.LazyValue(); v.Len() >= valueBytes {
			n++
		}
	}
	must(t, r.it.Error())
	return n
}

// TestIndexes checks that the indexes change no result, and that they end with their versions.
func TestIndexes(t *testing.T) {
	testenv.Long(t)
	const newest, threshold = 300, 150
	for seed := range uint64(4) {
		rng := rand.New(rand.NewPCG(seed, 12))
		options := func() Options {
			return Options{FS: NewMemFS(), Deterministic: true, tune: smallTables, listedFirst: int(seed%2) * 16}
		}
		e := openTest(t, options())
		m := indexedHistory(t, e, rng, newest)
		checkIndexedReads(t, e, m, rng, 1, newest)

		// The other store has the indexes of a different history, which the snapshot must replace.
		other := openTest(t, options())
		indexedHistory(t, other, rng, newest)
		a := SnapshotArgs{Partition: 2, Span: indexedSpan}
		chunks, state := export(t, e, a)
		must(t, other.IngestSnapshot(a, chunks, &state))
		checkIndexedReads(t, other, m, rng, 1, newest)

		lists := countEntries(t, e, kindChangeList, 0)
		for _, e := range []*Engine{e, other} {
			_, err := e.CollectGarbage(GCArgs{Span: indexedSpan, Threshold: threshold, Full: true})
			must(t, err)
			checkIndexedReads(t, e, m, rng, threshold, newest)
		}
		if left := countEntries(t, e, kindChangeList, 0); left == 0 || left >= lists {
			t.Errorf("garbage collection left %d of %d change lists", left, lists)
		}
		if heads, long := countEntries(t, other, kindHead, 0), countEntries(t, other, kindData, headFromBytes); heads != long || long == 0 {
			t.Errorf("after a snapshot and garbage collection, %d long values have %d heads", long, heads)
		}

		b := e.NewBatch()
		must(t, b.Put(kv.MakeKey(indexedKeyspace, nil), newest+1, kv.TxID{}, make([]byte, headFromBytes)))
		must(t, b.DeleteReplica(2, indexedSpan))
		must(t, b.Commit())
		if n := countEntries(t, e, kindHead, 0) + countEntries(t, e, kindChangeList, 0); n > 0 {
			t.Errorf("the deleted replica left %d entries in the indexes", n)
		}
		must(t, e.Close())
		must(t, other.Close())
	}
}

// TestIndexesSaveWork counts the blocks that the two kinds of read load.
func TestIndexesSaveWork(t *testing.T) {
	const keys = 4000
	blocks := func(indexed bool) (heads, changes int64) {
		e := openTest(t, Options{FS: NewMemFS(), Deterministic: true, BlockBytes: 2048})
		defer e.Close()
		if indexed {
			e.EnableIndexes()
		}
		b := e.NewBatch()
		for i, k := range rand.New(rand.NewPCG(1, 1)).Perm(keys) {
			must(t, b.Put(kv.MakeKey(indexedKeyspace, fmt.Append(nil, k)), kv.Timestamp(i+2), kv.TxID{}, make([]byte, headFromBytes)))
		}
		must(t, b.Commit())
		must(t, e.Flush())
		r, err := e.NewReader()
		must(t, err)
		defer r.Close()
		loaded := func() int64 {
			c := e.db.Metrics().BlockCache
			return c.Hits + c.Misses
		}
		before := loaded()
		_, _, _, err = r.Scan(ScanArgs{Span: indexedSpan, Timestamp: MaxTimestamp, ValueBytes: headValueBytes})
		must(t, err)
		heads = loaded() - before
		_, _, err = r.ChangesAfter(indexedSpan, keys/2, keys/2+2, 0)
		must(t, err)
		return heads, loaded() - before - heads
	}
	heads, changes := blocks(true)
	if values, scanned := blocks(false); heads > values/4 || changes > scanned/2 {
		t.Errorf("the beginnings of the values took %d blocks instead of %d, and two changes %d instead of %d", heads, values, changes, scanned)
	}
}

// TestListsHoldShortValues checks that a watcher's page of short values loads no block of versions.
func TestListsHoldShortValues(t *testing.T) {
	const keys, changes = 4000, 100
	blocks := func(valueBytes int) int64 {
		e := openTest(t, Options{FS: NewMemFS(), Deterministic: true, BlockBytes: 2048})
		defer e.Close()
		e.EnableIndexes()
		b := e.NewBatch()
		for i, k := range rand.New(rand.NewPCG(1, 1)).Perm(keys) {
			must(t, b.Put(kv.MakeKey(indexedKeyspace, fmt.Append(nil, k)), kv.Timestamp(i+2), kv.TxID{}, make([]byte, valueBytes)))
		}
		must(t, b.Commit())
		must(t, e.Flush())
		r, err := e.NewReader()
		must(t, err)
		defer r.Close()
		before := e.db.Metrics().BlockCache
		found, _, err := r.ChangesAfter(indexedSpan, keys/2, keys/2+changes, 0)
		if err != nil || len(found) != changes {
			t.Fatalf("got %d changes, %v", len(found), err)
		}
		after := e.db.Metrics().BlockCache
		return after.Hits + after.Misses - before.Hits - before.Misses
	}
	if copied, lookedUp := blocks(listedValueBytesMax-1), blocks(listedValueBytesMax); copied > lookedUp/3 {
		t.Errorf("%d short values took %d blocks, and longer ones %d", changes, copied, lookedUp)
	}
}

func FuzzChangeList(f *testing.F) {
	key := appendChangeListKey(nil, indexedKeyspace, 9)
	f.Add(key, []byte("\x00\x00\x00\x00\x00\x00\x00\x07\x01\x01a\x00\x02\x00v\x02\x00"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		l, err := decodeChangeList(key, value)
		if err == nil {
			err = l.each(func(ts kv.Timestamp, _, _ []byte) error {
				if ts <= l.after || ts > l.last {
					t.Errorf("a list of the revisions in (%d, %d] names revision %d", l.after, l.last, ts)
				}
				return nil
			})
		}
		if err != nil && kv.KindOf(err) != kv.Corruption {
			t.Errorf("got %v, want a corruption error", err)
		}
	})
}
