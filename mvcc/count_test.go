package mvcc

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func wantCount(t testing.TB, r *Reader, s kv.Span, ts kv.Timestamp, want int64) {
	t.Helper()
	if n, err := r.CountAt(s, ts); err != nil || n != want {
		t.Errorf("[%x, %x) has %d keys at %d, %v, want %d", s.Start, s.End, n, ts, err, want)
	}
}

// TestCountsAreRemembered: what was said is used for the same span and timestamp alone, until a replica is replaced or goes.
func TestCountsAreRemembered(t *testing.T) {
	e, a := snapshotStore(t)
	defer e.Close()
	chunks, state := export(t, e, a)
	reader := func() *Reader {
		r, err := e.NewReader()
		must(t, err)
		return r
	}
	old := reader()
	old.RememberCount(a.Span, 10, 1000) // not what is there, so that it shows
	wantCount(t, old, a.Span, 10, 1000)
	wantCount(t, old, a.Span, 9, 9)
	wantCount(t, old, kv.Span{Start: a.Span.Start.Next(), End: a.Span.End}, 10, 1000) // no key lies between
	old.RememberCount(a.Span, MaxTimestamp, 1000)
	wantCount(t, old, a.Span, MaxTimestamp, 20)
	for i, replace := range []func(){
		func() { must(t, e.IngestSnapshot(a, chunks, &state)) },
		func() {
			b := e.NewBatch()
			must(t, b.DeleteReplica(3, span(3)))
			must(t, b.Commit())
		},
	} {
		replace()
		r := reader()
		wantCount(t, r, a.Span, 10, 10)
		old.RememberCount(a.Span, 10, 2000) // it was counted before
		wantCount(t, r, a.Span, 10, 10)
		r.RememberCount(a.Span, 10, int64(3000+i))
		wantCount(t, r, a.Span, 10, int64(3000+i))
		wantCount(t, old, a.Span, 10, 10)
		old.Close()
		old = r
	}
	old.Close()
}

// TestCountsOfPages: how many keys lie behind a page follows from how many lay behind an earlier one, if that is near.
func TestCountsOfPages(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), CacheBytes: 1 << 20})
	defer e.Close()
	const keys = countBeforeMax + 1000
	key := func(i int) kv.Key { return kv.Key(fmt.Sprintf("key%06d", i)) }
	b := e.NewBatch()
	for i := range keys {
		must(t, b.Put(key(i), 1, kv.TxID{1}, nil))
	}
	must(t, b.Commit())
	r := reader(t, e)
	defer r.Close()
	behind := func(i int) kv.Span { return kv.Span{Start: key(i), End: kv.Key("l")} }
	wantCount(t, r, behind(500), 1, keys-500)
	r.RememberCount(behind(0), 1, 1_000_000) // not what is there, so that it shows
	wantCount(t, r, behind(500), 1, 1_000_000-500)
	wantCount(t, r, behind(countBeforeMax+500), 1, 500)
	r.RememberCount(behind(countBeforeMax), 1, 2_000_000)
	wantCount(t, r, behind(countBeforeMax+500), 1, 2_000_000-500)
}

func TestFewCountsAreRemembered(t *testing.T) {
	var c countCache
	s := kv.Span{Start: kv.Key("a")}
	for i := range kv.Timestamp(3*countsMax + 7) {
		c.put(s, i+1, cachedCount{keys: int64(i)}, 0)
		if _, _, ok := c.nearest(s, i+1, 0); !ok || len(c.counts) > countsMax || len(c.counts) != len(c.order) {
			t.Fatalf("after %d there are %d, in a ring of %d; the newest: %v", i+1, len(c.counts), len(c.order), ok)
		}
	}
	if _, _, ok := c.nearest(s, 2*countsMax+7, 0); ok {
		t.Error("an old one is there still")
	}
	if _, n, ok := c.nearest(s, 2*countsMax+8, 0); !ok || n != 2*countsMax+7 {
		t.Errorf("one of the newest is %d, %v", n, ok)
	}
}

func BenchmarkCountAt(b *testing.B) {
	for _, s := range benchStores {
		e := benchStore(b, benchKeys, s.versions, s.flushed)
		for _, at := range []kv.Timestamp{benchKeys, MaxTimestamp} {
			b.Run(fmt.Sprintf("%s/at=%d", s.name, at), func(b *testing.B) {
				for range b.N {
					r, err := e.NewReader()
					must(b, err)
					wantCount(b, r, kv.Span{}, at, benchKeys)
					r.Close()
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*benchKeys), "ns/key")
			})
		}
	}
}
