package mvcc

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/kv"
)

// openGrowing opens a store with the default limits, whose files only the test compacts.
func openGrowing(t *testing.T, fs FS) *Engine {
	return openTest(t, Options{FS: fs, GrowMemTables: true, GrowBlockCache: true, tune: func(p *pebble.Options) {
		p.DisableAutomaticCompactions = true
	}})
}

// writeVersions writes one version of each of the first keys, in batches of 100. All get the same
// value, which does not compress by itself.
func writeVersions(t *testing.T, e *Engine, keys, valueBytes int, ts kv.Timestamp) {
	value := make([]byte, valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // never fails
	for first := 0; first < keys; first += 100 {
		b := e.NewBatch()
		for i := first; i < min(first+100, keys); i++ {
			must(t, b.Put(kv.MakeKey(7, fmt.Appendf(nil, "%08d", i)), ts, kv.TxID{}, value))
		}
		must(t, b.Commit())
	}
}

// settledMetrics flushes the store and lets it adapt its sizes.
func settledMetrics(t *testing.T, e *Engine) *pebble.Metrics {
	must(t, e.Flush())
	e.pebbleMetrics.newest(e) // this read may have begun before the flush
	return e.pebbleMetrics.newest(e)
}

// This test checks the assumption that Pebble keeps the size of a memtable that is flushed early.
func TestMemTablesGrowWithTheStore(t *testing.T) {
	e := openGrowing(t, NewMemFS())
	defer e.Close()
	writeVersions(t, e, 100_000, 1000, 1)
	if got := settledMetrics(t, e).MemTable.Size; got != 16<<20 {
		t.Errorf("the memtable of a small store has %d bytes, want 16 MiB", got)
	}
	b := e.NewBatch()
	must(t, b.SetCounters(1, Counters{Keys: 1 << 20}))
	must(t, b.Commit())
	settledMetrics(t, e)
	writeVersions(t, e, 50_000, 1000, 2)
	if got := settledMetrics(t, e).MemTable.Size; got != MemTableBytesDefault {
		t.Errorf("the memtable of a large store has %d bytes, want its limit", got)
	}
	if e.growth.limited.Load() {
		t.Error("a large store does not use its whole block cache")
	}
}

func TestWeightCountsVersionsAndFiles(t *testing.T) {
	fs := NewMemFS()
	e := openGrowing(t, fs)
	writeVersions(t, e, 1000, 10, 1)
	writeVersions(t, e, 1000, 10, 2)
	settledMetrics(t, e)
	if got, want := e.Weight(), sizing.Weight(0, 2000); got != want {
		t.Errorf("2,000 small versions weigh %d, want %d", got, want)
	}
	collectAll(t, e, GCArgs{Span: kv.Keyspace{ID: 7}.Span(), Threshold: 3})
	settledMetrics(t, e)
	if got, want := e.Weight(), sizing.Weight(0, 1000); got != want {
		t.Errorf("after a collection they weigh %d, want %d", got, want)
	}
	writeVersions(t, e, 10, 1<<20, 4)
	must(t, e.Close())
	e = openGrowing(t, fs)
	defer e.Close()
	if got := e.Weight(); got < 10<<20 {
		t.Errorf("10 MiB in blob files weigh %d after a restart", got)
	}
}

func TestBlockCacheGrowsOnlyForRequests(t *testing.T) {
	for _, valueBytes := range []int{1000, 10_000} { // the second is stored in blob files
		t.Run(fmt.Sprint(valueBytes), func(t *testing.T) {
			const dataBytes = 40 << 20
			e, span := openGrowing(t, NewMemFS()), kv.Keyspace{ID: 7}.Span()
			defer e.Close()
			writeVersions(t, e, dataBytes/valueBytes, valueBytes, 1)
			settledMetrics(t, e)
			for range 3 {
				r := reader(t, e)
				_, err := r.Digest(span, 0, MaxTimestamp, nil)
				r.Close()
				must(t, err)
			}
			if got := settledMetrics(t, e).BlockCache.Size; got > dataBytes*3/4 || e.growth.loaded.Load() != 0 {
				t.Errorf("comparisons have cached %d bytes, and %d count as requested", got, e.growth.loaded.Load())
			}
			var misses []int64
			for range 40 {
				before := settledMetrics(t, e).BlockCache.Misses
				for a := (ScanArgs{Span: span, Timestamp: 1, Keys: 500}); a.Span.Start != nil; {
					r := reader(t, e)
					_, resume, _, err := r.Scan(a)
					r.Close()
					must(t, err)
					a.Span.Start = resume
				}
				misses = append(misses, settledMetrics(t, e).BlockCache.Misses-before)
			}
			if misses[len(misses)-1] > misses[0]/20 {
				t.Errorf("repeated scans keep missing the block cache: %v", misses)
			}
		})
	}
}

func TestBacklogsBorrowWithheldMemoryFirst(t *testing.T) {
	e := openGrowing(t, NewMemFS())
	defer e.Close()
	writeVersions(t, e, 1000, 1000, 1)
	settledMetrics(t, e)
	r := reader(t, e)
	_, err := r.Digest(kv.Keyspace{ID: 7}.Span(), 0, MaxTimestamp, nil)
	r.Close()
	must(t, err)
	cached := e.pebble.Cache.Size()
	release := e.growth.lend(100 << 20)
	if got := e.pebble.Cache.Size(); cached == 0 || got < cached {
		t.Errorf("a backlog has left %d of %d cached bytes", got, cached)
	}
	release()
	defer e.growth.lend(int(e.opts.pebbleCacheBytes()))()
	if got := e.pebble.Cache.Size(); got >= cached {
		t.Errorf("a backlog of the cache's size has left %d bytes", got)
	}
}

func TestOldVersionsOfLongValuesStayInline(t *testing.T) {
	for valueBytes, inline := range map[int]bool{100: false, 1000: true} {
		e := openGrowing(t, NewMemFS())
		writeVersions(t, e, 1000, valueBytes, 1)
		writeVersions(t, e, 1000, valueBytes, 2)
		must(t, e.Flush())
		levels, err := e.db.SSTables(pebble.WithProperties())
		must(t, err)
		var blocks uint64
		for _, table := range levels[0] {
			blocks += table.Properties.NumValueBlocks
		}
		if (blocks == 0) != inline {
			t.Errorf("old values of %d bytes are in %d value blocks", valueBytes, blocks)
		}
		must(t, e.Close())
	}
}

func TestMediumValuesAreCachedOnceTheyAreRead(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS()})
	defer e.Close()
	k := kv.MakeKey(indexedKeyspace, []byte("k"))
	want := func(when string, value []byte, whole bool) {
		t.Helper()
		v, ok := e.Newest().Beginning(k, MaxTimestamp)
		if !ok || v.Cut == whole || len(v.Value) < headValueBytes || string(v.Value) != string(value[:len(v.Value)]) {
			t.Errorf("%s, the cache has %q, cut: %v", when, v.Value, v.Cut)
		}
		if v, ok = e.Newest().Get(k, MaxTimestamp); ok != whole || ok && string(v.Value) != string(value) {
			t.Errorf("%s, the cache gives %d bytes for the whole value: %v", when, len(v.Value), ok)
		}
	}
	value := func(n int) []byte { return fmt.Appendf(nil, "%-1000d", n) }
	write := func(n int) { // Put would read the key to check its invariants
		b := e.NewBatch()
		must(t, b.setVersion(k, &Version{Timestamp: kv.Timestamp(n), Value: value(n)}))
		must(t, b.Commit())
	}
	write(1)
	write(2)
	want("after writes", value(2), false)
	e.versionCache.clear(e.versionCache.visible.Load())
	r := reader(t, e)
	_, _, err := r.Beginning(k, MaxTimestamp)
	r.Close()
	must(t, err)
	want("after a read of its beginning", value(2), false)
	get(t, e, string(k), MaxTimestamp)
	want("after a read", value(2), true)
	write(3)
	want("after another write", value(3), true)
}
