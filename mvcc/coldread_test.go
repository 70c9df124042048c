package mvcc

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// coldStore returns a compacted store of incompressible values of 200 bytes.
func coldStore(tb testing.TB, o Options, keys int) *Engine {
	tb.Helper()
	must := func(err error) {
		if err != nil {
			tb.Fatal(err)
		}
	}
	o.Dir = tb.TempDir()
	e, err := Open(o)
	must(err)
	tb.Cleanup(func() { _ = e.Abandon() })
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 200)
	for i := 0; i < keys; i += 1000 {
		b := e.NewBatch()
		for j := i; j < min(keys, i+1000); j++ {
			_, _ = random.Read(value)
			must(b.Put(benchKey(j), kv.Timestamp(i+1), kv.TxID{}, value))
		}
		must(b.Commit())
	}
	must(e.Flush())
	must(e.Compact())
	return e
}

// coldReads are the ways to read at key number i. Each reports whether the result was right.
var coldReads = []struct {
	name string
	read func(r *Reader, i int) bool
}{
	{"get", func(r *Reader, i int) bool {
		_, ok, err := r.Get(benchKey(i), MaxTimestamp)
		return ok && err == nil
	}},
	{"absent", func(r *Reader, i int) bool {
		_, ok, err := r.Get(append(benchKey(i), 'x'), MaxTimestamp)
		return !ok && err == nil
	}},
	{"scan", func(r *Reader, i int) bool {
		rows, _, _, err := r.Scan(ScanArgs{Span: kv.Span{Start: benchKey(i), End: benchKey(i + 100)}, Timestamp: MaxTimestamp, Keys: 100})
		return len(rows) == 100 && err == nil
	}},
}

// readCold reads at key number i, and returns the bytes of the blocks that were not cached.
func readCold(tb testing.TB, e *Engine, i int, read func(*Reader, int) bool) uint64 {
	r, err := e.NewReader()
	if err != nil {
		tb.Fatal(err)
	}
	defer r.Close()
	if !read(r, i) {
		tb.Fatalf("the read at key %d has a wrong result", i)
	}
	s := r.it.Stats().InternalStats
	return s.BlockBytes - s.BlockBytesInCache
}

// An absent key loads no data block while the filters fit in the cache, and no filter once they do not.
func TestAbsentKeysUseFiltersThatFit(t *testing.T) {
	const keys, step = 20_000, 100 // each read needs another data block
	e := coldStore(t, Options{FS: NewMemFS(), Deterministic: true}, keys)
	loaded := func() (sum uint64) {
		for i := 0; i < keys; i += step {
			sum += readCold(t, e, i, coldReads[1].read)
		}
		return sum
	}
	filtered := loaded()
	b := e.NewBatch()
	must(t, b.SetCounters(1, Counters{Keys: CacheBytesDefault}))
	must(t, b.Commit())
	before := e.db.Metrics().Filter
	if plain := loaded(); filtered > plain/4 || e.db.Metrics().Filter != before {
		t.Errorf("absent keys loaded %d bytes with filters, and %d without; filter lookups went from %v to %v", filtered, plain, before, e.db.Metrics().Filter)
	}
	b = e.NewBatch()
	must(t, b.DeleteReplica(1, kv.Span{Start: kv.Key("a"), End: kv.Key("b")}))
	must(t, b.Commit())
	if !e.filtersFit() {
		t.Error("the keys of a deleted replica still count")
	}
}

// BenchmarkColdRead reads a store that is about ten times as large as its cache.
func BenchmarkColdRead(b *testing.B) {
	const keys = 1_000_000
	e := coldStore(b, Options{CacheBytes: 24 << 20, MemTableBytes: 4 << 20}, keys)
	for _, c := range coldReads {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			var loaded uint64
			for b.Loop() {
				loaded += readCold(b, e, rand.IntN(keys-100), c.read)
			}
			b.ReportMetric(float64(loaded)/float64(b.N), "loaded-B/op")
		})
	}
}

// Versions of the longest keys lie in separate blocks, so their index entries cannot be shortened. Each
// lookup in their sstable needs its top index block, which must therefore fit in the cache.
func TestLongKeysLeaveTheIndexCached(t *testing.T) {
	e := coldStore(t, Options{FS: NewMemFS(), CacheBytes: 8 << 20, MemTableBytes: 4 << 20}, 1)
	for i := range 1000 {
		b := e.NewBatch()
		key := append(benchKey(i/10), make([]byte, kv.KeyBytesMax-len(benchKey(0)))...)
		must(t, b.Put(key, kv.Timestamp(i+2), kv.TxID{}, nil))
		must(t, b.Commit())
	}
	must(t, e.Flush())
	must(t, e.Compact())
	var loaded uint64
	for range 3 {
		loaded = readCold(t, e, 50, coldReads[1].read)
	}
	if loaded > 0 {
		t.Errorf("a repeated lookup loaded %d bytes", loaded)
	}
}

// Flushes of keys in order do not overlap, and must still leave L0.
func TestSortedLoadLeavesLevel0(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS()})
	defer e.Close()
	for i := range 3 * l0FilesCompacted {
		b := e.NewBatch()
		must(t, b.Put(benchKey(i), 1, kv.TxID{}, nil))
		must(t, b.Commit())
		must(t, e.Flush())
	}
	for began := time.Now(); e.db.Metrics().Levels[0].TablesCount > l0FilesCompacted; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatalf("the files stay in L0:\n%s", e.db.Metrics())
		}
	}
}
