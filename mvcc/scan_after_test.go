package mvcc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// Each timestamp changes one key; every fifth deletes it.
func TestScanAfter(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true, tune: smallTables})
	keys := make([]kv.Key, 400)
	for ts := kv.Timestamp(1); int(ts) < len(keys); ts++ {
		b := e.NewBatch()
		if keys[ts] = kv.MakeKey(2, fmt.Append(nil, 10+rng.IntN(60))); ts%5 == 0 {
			must(t, b.Delete(keys[ts], ts, kv.TxID{}))
		} else {
			must(t, b.Put(keys[ts], ts, kv.TxID{}, make([]byte, ts)))
		}
		if must(t, b.Commit()); ts%70 == 0 {
			must(t, e.Flush())
		}
	}
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()
	for range 300 {
		a := ScanArgs{Span: span(2), After: kv.Timestamp(1 + rng.IntN(399)), Timestamp: kv.Timestamp(1 + rng.IntN(399)), Reverse: rng.IntN(2) == 0, Keys: 7}
		var got, want []string
		for ts, seen := a.Timestamp, map[string]bool{}; ts > a.After; ts-- {
			if version := int(ts * min(ts%5, 1)); !seen[string(keys[ts])] {
				seen[string(keys[ts])], want = true, append(want, fmt.Sprint(keys[ts], version, version))
			}
		}
		if slices.Sort(want); a.Reverse {
			slices.Reverse(want)
		}
		for more := true; more; {
			rows, resume, _, err := r.Scan(a)
			must(t, err)
			for _, x := range rows {
				got = append(got, fmt.Sprint(x.Key, int(x.Version), len(x.Value)))
			}
			if more = resume != nil; a.Reverse {
				a.Span.End = resume
			} else {
				a.Span.Start = resume
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%+v:\n%v, want\n%v", a, got, want)
		}
	}
}
