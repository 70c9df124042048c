package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func cacheTestKey(i int) kv.Key { return kv.MakeKey(2, fmt.Appendf(nil, "%06d", i)) }

// eitherKeyspace returns the keys of an ordinary or of a revisioned keyspace.
func eitherKeyspace(rng *rand.Rand) func(i int) kv.Key {
	id := kv.KeyspaceID(2).For([]kv.Scheme{kv.SchemeRange, kv.SchemeRevisioned}[rng.IntN(2)])
	return func(i int) kv.Key { return kv.MakeKey(id, fmt.Appendf(nil, "%06d", i)) }
}

func writeAtRandom(t testing.TB, e *Engine, rng *rand.Rand, ts kv.Timestamp) {
	b, k := e.NewBatch(), eitherKeyspace(rng)(rng.IntN(300))
	if rng.IntN(3) == 0 {
		must(t, b.Delete(k, ts, kv.TxID{}))
	} else {
		must(t, b.Put(k, ts, kv.TxID{}, fmt.Appendf(nil, "%*d", []int{0, 0, 50, 500, cachedSpanBytesMax}[min(rng.IntN(5), rng.IntN(5))], ts)))
	}
	must(t, b.Commit())
}

// scanBothWays compares a short scan with the engine's own. It reports whether the engine was left alone.
func scanBothWays(t testing.TB, r *Reader, rng *rand.Rand, ts kv.Timestamp) (start kv.Key, hit bool) {
	key, from := eitherKeyspace(rng), rng.IntN(300)
	var got, want kv.Timestamp
	a := ScanArgs{Span: kv.Span{Start: key(from), End: key(from + 1 + rng.IntN(30))}, Timestamp: ts, Keys: 1 + rng.IntN(12), Bytes: 1 + rng.IntN(40_000), Newest: &got}
	r.bounded = false
	rows, resume, _, err := r.Scan(a)
	hit, a.Newest = !r.bounded, &want
	plain := scan{it: r.it, a: a, left: ScanExaminedMax}
	r.setBounds(spanBounds(kindData, a.Span))
	if bad := plain.forward(r); err != nil || bad != nil || got != want || !reflect.DeepEqual(rows, plain.rows) || !bytes.Equal(resume, plain.resume) {
		t.Errorf("%+v: %d rows up to %q, newest %d, %v; want %d up to %q, newest %d, %v", a, len(rows), resume, got, err, len(plain.rows), plain.resume, want, bad)
	}
	return a.Span.Start, hit
}

// Old readers and new ones take turns with writes, in a cache that is too small and in one that is not.
func TestScanCacheShowsWhatTheEngineHas(t *testing.T) {
	for _, size := range []int64{256 << 10, 8 << 20} {
		rng, e := rand.New(rand.NewPCG(3, 4)), openTest(t, Options{FS: NewMemFS(), Deterministic: true, CacheBytes: size})
		e.versionCache.dead.keysMin = 0 // a skipped run may raise Newest
		e.EnableIndexes()
		var readers []*Reader
		hits := map[bool]int{} // by whether the keyspace is revisioned
		for ts := kv.Timestamp(1); ts < 2000 && !t.Failed(); ts++ {
			writeAtRandom(t, e, rng, ts)
			r, err := e.NewReader()
			must(t, err)
			if readers = append(readers, r); len(readers) > 3 {
				readers[0].Close()
				readers = readers[1:]
			}
			for range 20 {
				if start, hit := scanBothWays(t, readers[rng.IntN(len(readers))], rng, []kv.Timestamp{MaxTimestamp, ts - ts/20}[rng.IntN(2)]); hit {
					hits[start.Keyspace().Revisioned()]++
				}
			}
		}
		for _, r := range readers {
			r.Close()
		}
		if c := &e.versionCache.scans; hits[false] < 1000 || hits[true] < 1000 || c.bytes > c.max {
			t.Errorf("%v hits, %d bytes of %d", hits, c.bytes, c.max)
		}
	}
}

// TestFullScanCacheAdmitsFewSpans reads far more spans than fit, and then one span repeatedly.
func TestFullScanCacheAdmitsFewSpans(t *testing.T) {
	const spans, rows = 400, 10
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	c := &e.versionCache.scans
	c.max = 64 << 10
	b := e.NewBatch()
	for i := range spans * rows {
		must(t, b.Put(cacheTestKey(i), 1, kv.TxID{}, make([]byte, 100)))
	}
	must(t, b.Commit())
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()
	admitted := func(i int) bool {
		span := kv.Span{Start: cacheTestKey(i * rows), End: cacheTestKey((i + 1) * rows)}
		_, _, _, err := r.Scan(ScanArgs{Span: span, Timestamp: MaxTimestamp, Keys: rows})
		must(t, err)
		x := c.find(span.Start)
		return x != nil && x.span.Contains(span.Start)
	}
	early, late := 0, 0
	for i := range spans - 1 {
		switch ok := admitted(i); {
		case ok && i < 20:
			early++
		case ok && i >= spans/2:
			late++
		}
	}
	if early != 20 || late == 0 || late > spans/2/cachedSpanAdmitEvery+1 {
		t.Errorf("admitted %d of the first 20 spans, and %d of the last %d", early, late, spans/2)
	}
	for tries := 1; !admitted(spans - 1); tries++ {
		if tries == 2*cachedSpanAdmitEvery {
			t.Fatalf("a span is not cached after %d scans", tries)
		}
	}
}

func TestScanCacheBesideWrites(t *testing.T) {
	e, done := openTest(t, Options{FS: NewMemFS()}), make(chan struct{})
	var scanners sync.WaitGroup
	defer scanners.Wait()
	defer close(done)
	for i := range uint64(3) {
		scanners.Go(func() {
			for rng := rand.New(rand.NewPCG(i, 5)); !t.Failed(); runtime.Gosched() {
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
				scanBothWays(t, r, rng, MaxTimestamp)
				r.Close()
			}
		})
	}
	rng := rand.New(rand.NewPCG(6, 7))
	for ts := range kv.Timestamp(5000) {
		writeAtRandom(t, e, rng, ts+1)
		runtime.Gosched()
	}
}

// BenchmarkShortScan reads 12 of 100,000 keys with 5 versions each: without the cache, with one that they do not fit into, and from it.
func BenchmarkShortScan(b *testing.B) {
	const keys = 100_000
	e := openTest(b, Options{FS: NewMemFS(), Deterministic: true})
	for ts := range kv.Timestamp(5) {
		batch := e.NewBatch()
		for i := range keys {
			must(b, batch.Put(cacheTestKey(i), ts+1, kv.TxID{}, make([]byte, 100)))
		}
		must(b, batch.Commit())
		must(b, e.Flush())
	}
	for _, size := range []int{0, 256 << 10, 32 << 20} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			e.versionCache.scans.max = size
			for b.Loop() {
				r, err := e.NewReader()
				must(b, err)
				i := rand.IntN(keys)
				_, _, _, err = r.Scan(ScanArgs{Span: kv.Span{Start: cacheTestKey(i), End: cacheTestKey(i + 12)}, Timestamp: MaxTimestamp, Keys: 22})
				must(b, err)
				r.Close()
			}
		})
	}
}
