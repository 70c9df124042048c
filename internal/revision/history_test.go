package revision

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestHistoryAgreesWithAList mixes additions, trims and lookups, with enough changes between two
// range lookups to exceed unsortedMax.
func TestHistoryAgreesWithAList(t *testing.T) {
	rng, h := rand.New(rand.NewPCG(3, 4)), newHistory()
	var list []*change
	randomKey := func() kv.Key { return fmt.Appendf(nil, "%02d", rng.IntN(40)) }
	newest := func(k kv.Key, at kv.Revision) (found *change) {
		for _, c := range list {
			if string(c.Key) == string(k) && c.ModRevision <= at {
				found = c
			}
		}
		return found
	}
	for range 200 {
		for range []int{1, 10, unsortedMax + 50}[rng.IntN(3)] {
			h.proposed++
			list = append(list, &change{KeyValue: kv.KeyValue{Key: randomKey(), ModRevision: h.proposed}})
			h.add(list[len(list)-1])
		}
		h.applied = max(h.applied, h.proposed-min(h.proposed, kv.Revision(rng.IntN(1<<rng.IntN(12)))))
		h.trim(h.applied)
		list = slices.DeleteFunc(list, func(c *change) bool { return c.ModRevision <= h.applied })

		at, span := h.proposed-kv.Revision(rng.IntN(len(list)+1)), kv.Span{Start: randomKey(), End: kv.Key("30")}
		if got, want := h.unappliedIn(kv.Keys{Key: span.Start}, at), newest(span.Start, at) != nil; got != want {
			t.Fatalf("key %s has an unapplied change at revision %d: got %v, want %v", span.Start, at, got, want)
		}
		if rng.IntN(2) == 0 {
			continue
		}
		var got, want []*change
		h.in(span, at, func(r *recent) { got = append(got, r.change) })
		for i := range 40 {
			if c := newest(fmt.Appendf(nil, "%02d", i), at); c != nil && span.Contains(c.Key) {
				want = append(want, c)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("from key %s at revision %d: got %d changes, want %d, or others", span.Start, at, len(got), len(want))
		}
	}
	h.applied = h.proposed
	if h.trim(h.applied); len(h.byKey)+h.sorted.Len()+h.indexed != 0 {
		t.Errorf("an empty history has %d keys, and %d sorted of %d indexed changes", len(h.byKey), h.sorted.Len(), h.indexed)
	}
}
