package mvcc

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

func saysOf(t testing.TB, n Newest, k string, ts kv.Timestamp) string {
	t.Helper()
	v, ok := n.Get(kv.Key(k), ts)
	if !ok {
		return "not cached"
	}
	return fmt.Sprintf("%s at %d", v.Value, v.Timestamp)
}

func wantCached(t testing.TB, n Newest, k string, ts kv.Timestamp, want string) {
	t.Helper()
	if got := saysOf(t, n, k, ts); got != want {
		t.Fatalf("cached of %q as of %d: %s, not %s", k, ts, got, want)
	}
}

func wantVersion(t testing.TB, r *Reader, k string, ts kv.Timestamp, want string) {
	t.Helper()
	v, ok, err := r.Get(kv.Key(k), ts)
	must(t, err)
	got := "none"
	if ok {
		got = fmt.Sprintf("%s at %d", v.Value, v.Timestamp)
	}
	if got != want {
		t.Fatalf("%q as of %d: %s, not %s", k, ts, got, want)
	}
}

func reader(t testing.TB, e *Engine) *Reader {
	t.Helper()
	r, err := e.NewReader()
	must(t, err)
	return r
}

// readsBring is what the version cache is for: a read adds its key's newest version, and writes keep
// it up to date.
func readsBring(t testing.TB) {
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	put(t, e, "k", 9, []byte("old"))
	put(t, e, "k", 10, []byte("a"))
	if !invariant.Expensive { // whose checks read
		wantCached(t, e.Newest(), "k", 10, "not cached")
	}
	get(t, e, "k", 9)
	wantCached(t, e.Newest(), "k", 10, "a at 10")
	wantCached(t, e.Newest(), "k", 9, "not cached")
	for i, value := range []string{"b", "a longer one that needs another place", "c"} {
		put(t, e, "k", kv.Timestamp(11+i), []byte(value))
		wantCached(t, e.Newest(), "k", MaxTimestamp, fmt.Sprintf("%s at %d", value, 11+i))
	}
	r := reader(t, e)
	wantVersion(t, r, "k", 11, "b at 11") // what was overwritten is the engine's
	r.Close()
	b := e.NewBatch()
	must(t, b.Delete(kv.Key("k"), 14, kv.TxID{1}))
	must(t, b.Commit())
	wantCached(t, e.Newest(), "k", MaxTimestamp, "not cached")
	if v, ok := get(t, e, "k", MaxTimestamp); !ok || !v.Tombstone {
		t.Fatalf("a tombstone is %+v %v", v, ok)
	}
	wantCached(t, e.Newest(), "k", MaxTimestamp, "not cached") // it may be collected
}

// writesBring versions of a revisioned keyspace: their keys are read before they are written again.
func writesBring(t testing.TB) {
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	k := string(kv.MakeKey(kv.KeyspaceID(2).For(kv.SchemeRevisioned), []byte("k")))
	n := e.Newest()
	put(t, e, k, 10, []byte("a"))
	wantCached(t, n, k, MaxTimestamp, "not cached")
	wantCached(t, e.Newest(), k, MaxTimestamp, "a at 10")
	b := e.NewBatch()
	must(t, b.Put(kv.Key(k), 11, kv.TxID{}, []byte("b")))
	must(t, b.Put(kv.Key(k), 12, kv.TxID{}, []byte("c")))
	must(t, b.Commit())
	wantCached(t, e.Newest(), k, MaxTimestamp, "c at 12")
	b = e.NewBatch()
	must(t, b.Delete(kv.Key(k), 13, kv.TxID{}))
	must(t, b.Commit())
	wantCached(t, e.Newest(), k, MaxTimestamp, "not cached")
}

// resolvedLate is not the newest version of its key.
func resolvedLate(t testing.TB) {
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	put(t, e, "k", 20, []byte("b"))
	get(t, e, "k", 20)
	b := e.NewBatch()
	must(t, b.PutResolved(kv.Key("k"), Version{Timestamp: 15, ID: kv.TxID{15}, Value: []byte("late")}))
	must(t, b.Commit())
	wantCached(t, e.Newest(), "k", MaxTimestamp, "b at 20")
}

// TestLateVersionsStayBehind: what may be older than other versions of its key does not come into the cache by itself, which may have lost the newest one.
func TestLateVersionsStayBehind(t *testing.T) {
	fs := NewMemFS()
	k := string(kv.MakeKey(kv.KeyspaceID(2).For(kv.SchemeRevisioned), []byte("k")))
	e := openTest(t, Options{FS: fs, Deterministic: true})
	put(t, e, k, 10, []byte("a"))
	put(t, e, k, 11, []byte("b"))
	must(t, e.Close())
	e = openTest(t, Options{FS: fs, Deterministic: true})
	defer e.Abandon()
	b := e.NewBatch()
	b.Late()
	must(t, b.Put(kv.Key(k), 10, kv.TxID{}, []byte("a")))
	must(t, b.Commit())
	wantCached(t, e.Newest(), k, MaxTimestamp, "not cached")
	r := reader(t, e)
	defer r.Close()
	wantVersion(t, r, k, MaxTimestamp, "b at 11")
}

// olderViews do not see what came after them.
func olderViews(t testing.TB) {
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	put(t, e, "k", 10, []byte("a"))
	get(t, e, "k", 10)
	r, n := reader(t, e), e.Newest()
	defer r.Close()
	put(t, e, "k", 11, []byte("b"))
	wantCached(t, n, "k", MaxTimestamp, "not cached")
	wantVersion(t, r, "k", MaxTimestamp, "a at 10")
	wantCached(t, e.Newest(), "k", MaxTimestamp, "b at 11")
}

// lateViews add nothing that was overwritten meanwhile.
func lateViews(t testing.TB) {
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	put(t, e, "k", 10, []byte("a"))
	r := reader(t, e)
	defer r.Close()
	put(t, e, "k", 11, []byte("b"))
	wantVersion(t, r, "k", MaxTimestamp, "a at 10")
	r2 := reader(t, e)
	defer r2.Close()
	wantVersion(t, r2, "k", MaxTimestamp, "b at 11")
}

// replicaGoes, and what is cached of it too.
func replicaGoes(t testing.TB) {
	e, a := snapshotStore(t)
	defer e.Abandon()
	k := string(kv.MakeKey(2, fmt.Append(nil, 3)))
	get(t, e, k, MaxTimestamp)
	b := e.NewBatch()
	must(t, b.DeleteReplica(2, a.Span))
	must(t, b.Commit())
	if v, ok := get(t, e, k, MaxTimestamp); ok {
		t.Fatalf("a key of a replica that has gone is %+v", v)
	}
}

// snapshotComes, and what was cached of the old state goes.
func snapshotComes(t testing.TB) {
	from, a := snapshotStore(t)
	defer from.Abandon()
	chunks, s := export(t, from, a)
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	k := string(kv.MakeKey(2, []byte("old")))
	put(t, e, k, 1, []byte("old"))
	get(t, e, k, MaxTimestamp)
	must(t, e.IngestSnapshot(a, chunks, &s))
	if v, ok := get(t, e, k, MaxTimestamp); ok {
		t.Fatalf("a key that the snapshot does not have is %+v", v)
	}
}

func TestReadsBring(t *testing.T)    { readsBring(t) }
func TestWritesBring(t *testing.T)   { writesBring(t) }
func TestResolvedLate(t *testing.T)  { resolvedLate(t) }
func TestOlderViews(t *testing.T)    { olderViews(t) }
func TestLateViews(t *testing.T)     { lateViews(t) }
func TestReplicaGoes(t *testing.T)   { replicaGoes(t) }
func TestSnapshotComes(t *testing.T) { snapshotComes(t) }

// TestShard compares a small shard with a map: what it has is what was put last, and what was put just now is there.
func TestShard(t *testing.T) {
	const keys, maxBytes = 64, 4 << 10
	rng := rand.New(rand.NewPCG(1, 2))
	s := &cacheShard{max: maxBytes}
	want, last := map[string]string{}, []string{}
	for i := range 50_000 {
		k := fmt.Sprint("key", rng.IntN(keys))
		hash := hashKey(kv.Key(k))
		if rng.IntN(10) == 0 {
			s.write(uint64(i), hash, kv.Key(k), MaxTimestamp-1, nil, false, false, false)
			delete(want, k)
		} else {
			stored := fmt.Sprint(i, string(make([]byte, rng.IntN(maxBytes/shardEntriesMin/2))))
			s.put(hash, kv.Key(k), uint64(i), kv.Timestamp(i), []byte(stored), false)
			want[k] = stored
		}
		last = append(last, k)
		for j, k := range last {
			e := s.find(hashKey(kv.Key(k)), kv.Key(k))
			if e == nil && want[k] != "" && j == len(last)-1 {
				t.Fatalf("step %d: %s was put and is not there", i, k)
			}
			if e != nil && string(e.stored()) != want[k] {
				t.Fatalf("step %d: %s is %q, not %q", i, k, e.stored(), want[k])
			}
		}
		if len(last) > 2*keys {
			last = last[keys:]
		}
		if len(s.ring) > maxBytes {
			t.Fatalf("the ring has %d bytes of %d", len(s.ring), maxBytes)
		}
	}
	if s.put(1, kv.Key("k"), 1, 1, make([]byte, maxBytes), false); s.find(1, kv.Key("k")) != nil {
		t.Error("what is as large as the shard is kept")
	}
	s = &cacheShard{max: 1 << 20}
	longest := make([]byte, cacheEntryBytesMax-cacheEntryHeader-1)
	if s.put(1, kv.Key("k"), 1, 1, longest, false); s.find(1, kv.Key("k")) == nil {
		t.Error("the longest entry is not kept")
	}
	if s.put(1, kv.Key("k"), 1, 1, append(longest, 0), false); s.find(1, kv.Key("k")) != nil {
		t.Error("a longer entry than the longest is kept, or what was there before it")
	}
}

// TestLongValues: of a long value in a revisioned keyspace the cache has the beginning, and only for those who ask for no more.
func TestLongValues(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), CacheBytes: 1 << 20})
	defer e.Close()
	k, long := kv.MakeKey(1<<31, []byte("k")), bytes.Repeat([]byte("long"), cacheEntryBytesMax)
	for ts, value := range [][]byte{[]byte("short"), long, []byte("short again"), long} {
		b := e.NewBatch()
		must(t, b.Put(k, kv.Timestamp(ts+1), kv.TxID{1}, value))
		must(t, b.Commit())
		if v, ok := e.Newest().Beginning(k, MaxTimestamp); !ok || !bytes.HasPrefix(value, v.Value) || v.Cut != (len(v.Value) < len(value)) || len(v.Value) < 5 {
			t.Errorf("the cache has %q of a value of %d bytes: %v", v.Value, len(value), ok)
		}
		if v, ok := e.Newest().Get(k, MaxTimestamp); ok != (len(value) < 100) || ok && !bytes.Equal(v.Value, value) {
			t.Errorf("the cache gives %d bytes for the whole value of %d: %v", len(v.Value), len(value), ok)
		}
		r := reader(t, e)
		if v, ok, err := r.Get(k, MaxTimestamp); err != nil || !ok || v.Cut || !bytes.Equal(v.Value, value) {
			t.Errorf("a reader gives %d bytes of %d: %v %v", len(v.Value), len(value), ok, err)
		}
		r.Close()
	}
}

// TestCacheShowsTheEnginesState has readers compare what the version cache has in a view with what the engine shows in it,
// while keys are written, deleted and resolved late.
func TestCacheShowsTheEnginesState(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), CacheBytes: 1 << 16}) // room for a part of the keys
	defer e.Close()
	const keys, batches = 100, 3000
	key := func(i int) kv.Key { return kv.Key(fmt.Sprint("key", i)) }
	var ended sync.WaitGroup
	done := make(chan struct{})
	for g := range 3 {
		ended.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(g), 7))
			for {
				select {
				case <-done:
					return
				default:
				}
				r, err := e.NewReader()
				if err != nil {
					t.Error(err)
					return
				}
				for range 20 {
					k, ts := key(rng.IntN(keys)), MaxTimestamp
					if rng.IntN(2) == 0 {
						ts = kv.Timestamp(1 + rng.IntN(batches))
					}
					got, ok, err := r.Get(k, ts)
					want, ok2, err2 := r.get(k, ts, false)
					if err != nil || err2 != nil || ok != ok2 || !sameVersion(got, want) {
						t.Errorf("%s as of %d is %+v %v %v, and %+v %v %v in the engine", k, ts, got, ok, err, want, ok2, err2)
					}
				}
				r.Close()
			}
		})
	}
	rng := rand.New(rand.NewPCG(9, 9))
	for i := range batches {
		b := e.NewBatch()
		for range 1 + rng.IntN(8) {
			k, ts, id := key(rng.IntN(keys)), kv.Timestamp(10*i+10), kv.TxID{1, byte(i), byte(i >> 8)}
			switch rng.IntN(8) {
			case 0:
				must(t, b.Delete(k, ts, id))
			case 1:
				ts -= kv.Timestamp(1 + rng.IntN(5)) // another transaction's, under what may be there
				binary.BigEndian.PutUint64(id[8:], uint64(ts))
				must(t, b.PutResolved(k, Version{Timestamp: ts, ID: id, Value: fmt.Append(nil, "late", i)}))
			default:
				must(t, b.Put(k, ts, id, fmt.Append(nil, i, string(make([]byte, rng.IntN(50))))))
			}
		}
		must(t, b.Commit())
	}
	close(done)
	ended.Wait()
}

func BenchmarkGetCached(b *testing.B) {
	const keys = 200_000
	for _, cache := range []int64{1, 64 << 20} {
		b.Run(fmt.Sprintf("cached %d", cache), func(b *testing.B) {
			e := openTest(b, Options{FS: NewMemFS(), CacheBytes: 4 * cache})
			defer e.Abandon()
			rng := rand.New(rand.NewPCG(1, 1))
			for i := range keys {
				put(b, e, fmt.Sprintf("key%08d", i), 1, make([]byte, 100))
			}
			r := reader(b, e)
			defer r.Close()
			read := func() { _, _, _ = r.Get(kv.Key(fmt.Sprintf("key%08d", rng.IntN(keys))), 5) }
			for range 5 * keys * min(1, int(cache)-1) {
				read()
			}
			b.ResetTimer()
			for range b.N {
				read()
			}
		})
	}
}

// TestCommitsBecomeVisibleInOrder lets a later commit finish its write while an earlier one has not.
// Counting the later one as visible would let views take the earlier one's entries from the cache
// before they are in the store.
func TestCommitsBecomeVisibleInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, release := newVersionCache(1<<20), make(chan struct{})
		var commits sync.WaitGroup
		var written atomic.Int32
		commits.Go(func() { _ = c.replace(func() error { <-release; return nil }) })
		synctest.Wait()
		commits.Go(func() { _ = c.numbered(func() error { written.Add(1); return nil }, func(uint64) {}) })
		synctest.Wait()
		if written.Load() != 1 || c.visible.Load() != 0 {
			t.Errorf("%d later commits were written, and %d are visible; want 1 and 0", written.Load(), c.visible.Load())
		}
		close(release)
		if commits.Wait(); c.visible.Load() != 2 {
			t.Errorf("%d of 2 commits are visible", c.visible.Load())
		}
	})
}
