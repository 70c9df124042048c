package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// mostlyDelete writes one of 300 keys, nine times in ten a tombstone.
func mostlyDelete(t testing.TB, e *Engine, rng *rand.Rand, ts kv.Timestamp) {
	b, k := e.NewBatch(), cacheTestKey(rng.IntN(300))
	if rng.IntN(10) > 0 {
		must(t, b.Delete(k, ts, kv.TxID{}))
	} else {
		must(t, b.Put(k, ts, kv.TxID{}, fmt.Append(nil, ts)))
	}
	must(t, b.Commit())
}

// compareWithPlainScan checks a scan and a validation against those that skip nothing.
func compareWithPlainScan(t testing.TB, r *Reader, rng *rand.Rand, ts kv.Timestamp) {
	from := rng.IntN(300)
	var got, want kv.Timestamp
	a := ScanArgs{
		Span: kv.Span{Start: cacheTestKey(from), End: cacheTestKey(from + 1 + rng.IntN(200))}, Timestamp: ts,
		Reverse: rng.IntN(2) == 0, KeysOnly: rng.IntN(4) == 0, Keys: 1 + rng.IntN(12), Bytes: 1 << 20, Newest: &got,
	}
	rows, resume, _, err := r.Scan(a)
	a.Newest = &want
	plain := scan{it: r.it, a: a, left: ScanExaminedMax}
	if bad := plain.pass(&Reader{e: &Engine{health: r.e.health, caches: caches{versionCache: &versionCache{}}}, it: r.it}); bad != nil {
		t.Error(bad)
	}
	r.bounded = true
	if err != nil || got < want || got > ts || !reflect.DeepEqual(rows, plain.rows) || !bytes.Equal(resume, plain.resume) {
		t.Errorf("%+v: %d rows up to %q, newest %d, %v; want %d up to %q, newest %d", a, len(rows), resume, got, err, len(plain.rows), plain.resume, want)
	}
	key, _, _, err := r.NewestIn(a.Span, want)
	if plainKey, _, _, _ := r.newestIn(a.Span, want); err != nil || !bytes.Equal(key, plainKey) {
		t.Errorf("the first key after %d in %v is %q, %v; want %q", want, a.Span, key, err, plainKey)
	}
}

func TestDeadRunsHideNothing(t *testing.T) { deadRunsHideNothing(t) }

func deadRunsHideNothing(t testing.TB) {
	rng, e := rand.New(rand.NewPCG(8, 9)), openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	var readers []*Reader
	withRuns := 0
	for ts := kv.Timestamp(1); ts < 2000 && !t.Failed(); ts++ {
		mostlyDelete(t, e, rng, ts)
		if ts%500 == 0 {
			_, err := e.CollectGarbage(GCArgs{Span: kv.Span{Start: cacheTestKey(0)}, Threshold: ts / 2, Full: true})
			must(t, err)
		}
		r, err := e.NewReader()
		must(t, err)
		if readers = append(readers, r); len(readers) > 3 {
			readers[0].Close()
			readers = readers[1:]
		}
		for range 5 {
			compareWithPlainScan(t, readers[rng.IntN(len(readers))], rng, []kv.Timestamp{MaxTimestamp, ts - ts/20}[rng.IntN(2)])
		}
		withRuns += min(len(e.versionCache.dead.runs), 1)
	}
	if d := &e.versionCache.dead; withRuns < 1000 || len(d.claims) > 0 {
		t.Errorf("there were runs %d times, and %d claims are left", withRuns, len(d.claims))
	}
}

// TestWritesDuringAScanShortenItsRun puts keys among the tombstones while a scan steps over them.
func TestWritesDuringAScanShortenItsRun(t *testing.T) { writesDuringAScan(t) }

func writesDuringAScan(t testing.TB) {
	for _, reverse := range []bool{false, true} {
		const keys = 4 * yieldEvery
		e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
		b := e.NewBatch()
		for i := range keys {
			must(t, b.Delete(cacheTestKey(i), 1, kv.TxID{}))
		}
		must(t, b.Commit())
		for want := range 2 {
			r, err := e.NewReader()
			must(t, err)
			r.SetYield(sync.OnceFunc(func() {
				put(t, e, string(cacheTestKey(100)), 2, []byte("a"))
				put(t, e, string(cacheTestKey(keys-100)), 2, []byte("b"))
			}))
			rows, _, _, err := r.Scan(ScanArgs{Span: kv.Span{Start: cacheTestKey(0), End: cacheTestKey(keys)}, Timestamp: MaxTimestamp, Reverse: reverse})
			if err != nil || len(rows) != 2*want || len(e.versionCache.dead.runs) == 0 {
				t.Errorf("reverse %v: %d rows, %v; want %d", reverse, len(rows), err, 2*want)
			}
			r.Close()
		}
		must(t, e.Abandon())
	}
}

func TestDeadRunsBesideWrites(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS()})
	defer e.Abandon()
	e.versionCache.dead.keysMin = 2
	var done atomic.Bool
	var scanners sync.WaitGroup
	defer scanners.Wait()
	defer done.Store(true)
	for i := range uint64(3) {
		scanners.Go(func() {
			for rng := rand.New(rand.NewPCG(i, 5)); !done.Load() && !t.Failed(); runtime.Gosched() {
				r, err := e.NewReader()
				if err != nil {
					t.Error(err)
					return
				}
				compareWithPlainScan(t, r, rng, MaxTimestamp)
				r.Close()
			}
		})
	}
	rng := rand.New(rand.NewPCG(6, 7))
	for ts := range kv.Timestamp(5000) {
		mostlyDelete(t, e, rng, ts+1)
		runtime.Gosched()
	}
}

// TestQueueHeadStaysShort counts the versions that a take looks at, with a backlog and without.
func TestQueueHeadStaysShort(t *testing.T) {
	for _, backlog := range []int{0, 100} {
		const items = 5000
		e := openTest(t, Options{FS: NewMemFS()})
		queue := kv.Span{Start: kv.MakeKey(2, nil), End: kv.MakeKey(3, nil)}
		for i := range items {
			ts := kv.Timestamp(2*i + 1)
			put(t, e, string(cacheTestKey(i)), ts, []byte("job"))
			if i < backlog {
				continue
			}
			r, err := e.NewReader()
			must(t, err)
			rows, _, _, err := r.Scan(ScanArgs{Span: queue, Timestamp: ts, Keys: 1})
			if err != nil || len(rows) != 1 || !bytes.Equal(rows[0].Key, cacheTestKey(i-backlog)) {
				t.Fatalf("item %d: %v, %v", i, rows, err)
			}
			if stats := r.it.Stats(); stats.ForwardStepCount[0]+stats.ForwardSeekCount[0] > 4*deadRunKeysMin {
				t.Fatalf("item %d: %v", i, stats)
			}
			r.Close()
			b := e.NewBatch()
			must(t, b.Delete(rows[0].Key, ts+1, kv.TxID{}))
			must(t, b.Commit())
		}
		if n := len(e.versionCache.dead.runs); n == 0 || n > 3 {
			t.Errorf("with a backlog of %d there are %d runs", backlog, n)
		}
		must(t, e.Abandon())
	}
}

// testQueue is a queue of the keys from cacheTestKey(0) on, with one commit for each operation.
type testQueue struct {
	t  *testing.T
	e  *Engine
	ts kv.Timestamp
}

func (q *testQueue) put(i int) {
	q.ts++
	put(q.t, q.e, string(cacheTestKey(i)), q.ts, []byte("job"))
}

func (q *testQueue) delete(i int) {
	q.ts++
	b := q.e.NewBatch()
	must(q.t, b.Delete(cacheTestKey(i), q.ts, kv.TxID{}))
	must(q.t, b.Commit())
}

// head checks that the first item at ts is want, and returns the number of steps, seeks and skipped
// runs that the scan took.
func (q *testQueue) head(want int, ts kv.Timestamp, keys int) (steps int) {
	r, err := q.e.NewReader()
	must(q.t, err)
	defer r.Close()
	skipped := q.e.versionCache.dead.lookups.hits.Load()
	all := kv.Span{Start: kv.MakeKey(2, nil), End: kv.MakeKey(3, nil)}
	rows, _, _, err := r.Scan(ScanArgs{Span: all, Timestamp: ts, Keys: keys})
	if err != nil || len(rows) == 0 || !bytes.Equal(rows[0].Key, cacheTestKey(want)) {
		q.t.Fatalf("the head is %v, %v; want item %d", rows, err, want)
	}
	stats := r.it.Stats()
	return stats.ForwardStepCount[0] + stats.ForwardSeekCount[0] + int(q.e.versionCache.dead.lookups.hits.Load()-skipped)
}

// TestQueueHeadStaysShortDespiteGaps takes items in patterns that leave a few tombstones between two
// runs. The cost of a take must not grow with the number of items taken before.
func TestQueueHeadStaysShortDespiteGaps(t *testing.T) {
	const rounds, items = 60, 2 * deadRunKeysMin // items in a round
	// Each pattern has the items from first on, and one more, and must delete all but that one.
	for name, take := range map[string]func(q *testQueue, first int){
		"one consumer is slow": func(q *testQueue, first int) {
			for i := first + 1; i < first+items; i++ {
				q.delete(i)
				q.head(first, q.ts, 2)
			}
			q.delete(first)
		},
		"an item is put back": func(q *testQueue, first int) {
			for i := first; i < first+items; i++ {
				q.head(i, q.ts, 1)
				q.delete(i)
			}
			q.put(first)
			q.head(first, q.ts, 1)
			q.delete(first)
		},
		"the keys were used before": func(q *testQueue, first int) {
			for i := first; i < first+items; i++ {
				q.head(i, q.ts, 1)
				q.delete(i)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := &testQueue{t: t, e: openTest(t, Options{FS: NewMemFS()})}
			defer q.e.Abandon()
			if name == "the keys were used before" {
				for i := range (rounds + 2) * items {
					q.delete(i)
				}
			}
			q.put(0)
			for first := 0; first < rounds*items; first += items {
				q.head(first, q.ts, items) // as a listing of the queue would
				for i := range items {
					q.put(first + i + 1)
				}
				take(q, first)
				q.head(first+items, q.ts, 1)
			}
			q.put(rounds*items + 1)
			if steps := q.head(rounds*items, q.ts, 1); steps > 3*deadRunKeysMin/2 {
				t.Errorf("a take needs %d steps, with %d runs", steps, len(q.e.versionCache.dead.runs))
			}
		})
	}
}

// TestRecentGapStaysSeparate checks that a transaction can still skip the older runs after a key
// between them was deleted above its timestamp.
func TestRecentGapStaysSeparate(t *testing.T) {
	const items = 20 * deadRunKeysMin
	q := &testQueue{t: t, e: openTest(t, Options{FS: NewMemFS()})}
	defer q.e.Abandon()
	slow := []int{items / 2, items * 3 / 4, items}
	for i := range items + 1 {
		q.put(i)
		if !slices.Contains(slow, i) {
			q.delete(i)
		}
	}
	start := q.ts
	q.head(slow[0], start, len(slow))
	q.delete(slow[0])
	q.delete(slow[1])
	q.head(items, q.ts, 1)
	if steps := q.head(slow[0], start, 1); steps > deadRunKeysMin {
		t.Errorf("the older scan needs %d steps", steps)
	}
}

func TestDeadRunsAreBounded(t *testing.T) {
	const keyBytes = 1000
	key := func(i int) kv.Key { return fmt.Appendf(nil, "%0*d", keyBytes, i) }
	d := &deadRuns{keysMin: deadRunKeysMin}
	d.insert(deadRun{span: kv.Span{Start: key(0), End: key(1)}, newest: 1, keys: 1 << 20})
	for i := 1; i < 2*deadRunsBytesMax/keyBytes; i++ {
		d.insert(deadRun{span: kv.Span{Start: key(2 * i), End: key(2*i + 1)}, newest: 1, keys: deadRunKeysMin})
	}
	held := 0
	for i := range d.runs {
		held += d.runs[i].size()
	}
	if held != d.bytes || held > deadRunsBytesMax || held < deadRunsBytesMax*9/10 {
		t.Errorf("the runs have %d bytes, and %d are counted", held, d.bytes)
	}
	if d.runs[0].keys != 1<<20 {
		t.Error("the longest run has made room for shorter ones")
	}
}
