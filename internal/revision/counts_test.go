package revision

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestRepeatedCountVisitsNoKeys plants a wrong first count in the engine's cache, so that each
// response shows whether it was derived from that count.
func TestRepeatedCountVisitsNoKeys(t *testing.T) {
	w := newWorld(t, Options{})
	first := w.ok(then(put("a/1", "x"), put("a/2", "x"))).Revision
	r, err := w.engine.NewReader()
	w.must(err)
	r.RememberCount(prefix("a/").Span(), kv.Timestamp(first), 1000)
	r.Close()
	want := func(n int64) {
		t.Helper()
		for _, q := range []kv.Range{{Keys: prefix("a/"), CountOnly: true}, {Keys: prefix("a/"), Limit: 1}} {
			if got := w.ok(&kv.RevisionedRequest{Range: &q}).Result.Count; got != n {
				t.Errorf("%+v counts %d keys, want %d", q, got, n)
			}
		}
	}
	want(1000)
	w.ok(then(put("a/1", "again"), put("a/3", "x"), put("a/4", "x"), put("b", "x")))
	want(1002)
	w.ok(then(kv.Operation{Delete: &kv.RevisionDelete{Keys: one("a/2")}}))
	want(1001)
	w.ok(then(put("b", "again")))
	w.depose(0)
	w.lead()
	want(3)
}

// TestGrowthOfOverlappingRanges compares the growth of random ranges with the stored sizes, at
// numbers of ranges beyond trackedRangesMax.
func TestGrowthOfOverlappingRanges(t *testing.T) {
	const keys = 100
	rng, name := rand.New(rand.NewPCG(1, 2)), func(i int) kv.Key { return key(fmt.Sprintf("%03d", i)) }
	var c counts
	states := [][keys]int64{{}, {}} // by revision; 1 if the key exists
	for range 5 * trackedRangesMax {
		state, i := states[len(states)-1], rng.IntN(keys)
		x := change{KeyValue: kv.KeyValue{Key: name(i), Version: 1 + state[i]}, deleted: state[i] == 1 && rng.IntN(2) == 0}
		if state[i] = 1; x.deleted {
			state[i] = 0
		}
		states = append(states, state)
		c.add(&entry{changes: []change{x}})

		from := rng.IntN(keys)
		to := from + 1 + rng.IntN(keys-from)
		g := c.growthOf(kv.Span{Start: name(from), End: name(to)}, kv.Revision(len(states)-1))
		var want int64
		for i := from; i < to; i++ {
			want += state[i] - states[g.since][i]
		}
		if g.keys != want || len(c.intervals) > 2*trackedRangesMax {
			t.Fatalf("[%d, %d) has grown by %+v, want %d; %d intervals", from, to, g, want, len(c.intervals))
		}
	}
}
