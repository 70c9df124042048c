package mvcc

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func cacheTestKey(i int) kv.Key { return kv.MakeKey(2, fmt.Appendf(nil, "%06d", i)) }

func TestCachesCountHitsAndMisses(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS()})
	defer e.Close()
	keys := func(from, to int) kv.Span { return kv.Span{Start: cacheTestKey(from), End: cacheTestKey(to)} }
	live, deleted, id := keys(0, 100), keys(100, 200), kv.TxID{1}
	b := e.NewBatch()
	must(t, b.Put(live.Start, 1, id, []byte("v")))
	for i := range 2 * deadRunKeysMin {
		must(t, b.Delete(cacheTestKey(100+i), 1, id))
	}
	for i := range 5 {
		must(t, b.PutLock(&Lock{Key: cacheTestKey(i), Strength: Shared, Attempt: kv.Attempt{ID: id}}))
	}
	must(t, b.Commit())
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()

	// Each cache gets one miss and a different number of hits.
	for range 5 {
		_, _, _, err := r.Scan(ScanArgs{Span: deleted, Timestamp: 1})
		must(t, err)
	}
	for range 2 {
		r.RememberedCount(live, 1)
		wantCount(t, r, live, 1, 1)
		r.RememberCount(live, 1, 1)
	}
	b = e.NewBatch()
	defer b.Discard()
	for i := range 6 {
		_, _, err := b.TakeLock(cacheTestKey(i), Shared, id)
		must(t, err)
	}
	m := e.Metrics()
	got := [...]Lookups{m.CountCache, m.TombstoneCache, m.LockCache}
	if want := [...]Lookups{{2, 1}, {4, 1}, {5, 1}}; got != want {
		t.Errorf("the count, tombstone and lock caches report %v, want %v", got, want)
	}
}
