package spans

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestAgainstList compares a set and a merged list with the plain list of their spans, over keys of one
// byte and their successors.
func TestAgainstList(t *testing.T) {
	var keys []kv.Key
	for b := range byte(24) {
		keys = append(keys, kv.Key{b}, kv.Key{b, 0})
	}
	bounds := append([]kv.Key{nil}, keys...)
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		anySpan := func(most int) kv.Span {
			i := rng.IntN(len(bounds))
			return kv.Span{Start: bounds[i], End: bounds[min(i+1+rng.IntN(most), len(bounds))%len(bounds)]}
		}
		var set Set
		var list []kv.Span
		for range 15 {
			list = append(list, anySpan(6))
			set.Add(list[len(list)-1])
			set.Add(kv.Span{Start: keys[9], End: keys[3]}) // empty
			before, s := slices.Clone(list), anySpan(20)
			merged, within, gaps := Merge(list), slices.Collect(set.Within(s)), slices.Collect(set.Gaps(s))
			if !reflect.DeepEqual(list, before) {
				t.Fatalf("seed %d: Merge has changed %v to %v", seed, before, list)
			}
			for _, result := range [][]kv.Span{merged, within, gaps} {
				for i, x := range result {
					if x.IsEmpty() || i > 0 && !endsBefore(result[i-1], x.Start) {
						t.Fatalf("seed %d: %v is not merged", seed, result)
					}
				}
			}
			if want := slices.ContainsFunc(list, s.Overlaps); set.Overlaps(s) != want || Overlap(merged, s) != want {
				t.Fatalf("seed %d: %v overlaps %v: %v", seed, s, list, want)
			}
			for _, key := range keys {
				want := slices.ContainsFunc(list, func(x kv.Span) bool { return x.Contains(key) })
				if set.Contains(key) != want || Contain(merged, key) != want ||
					Contain(within, key) != (want && s.Contains(key)) || Contain(gaps, key) != (!want && s.Contains(key)) {
					t.Fatalf("seed %d: key %v of %v: merged %v; of %v, within %v, gaps %v",
						seed, key, list, merged, s, within, gaps)
				}
			}
		}
	}
}
