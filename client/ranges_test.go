package client

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// TestRangeSet compares a set with a map, over all keys of one byte and their successors.
func TestRangeSet(t *testing.T) {
	var keys [][]byte
	for b := range byte(24) {
		keys = append(keys, []byte{b}, []byte{b, 0})
	}
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		anyRange := func() Range {
			bounds := append([][]byte{nil}, keys...)
			i := rng.IntN(len(bounds))
			return Range{Start: bounds[i], End: bounds[min(i+1+rng.IntN(6), len(bounds))%len(bounds)]}
		}
		var set rangeSet
		model := map[string]bool{}
		for range 30 {
			if rng.IntN(3) == 0 {
				key := keys[2*rng.IntN(len(keys)/2)]
				set.remove(key)
				delete(model, string(key))
			} else {
				r := anyRange()
				set.add(r)
				for _, key := range keys {
					model[string(key)] = model[string(key)] || rangesContain([]Range{r}, key)
				}
			}
			r := anyRange()
			part := set.overlapping(r)
			for i, x := range part {
				if x.empty() || !x.overlaps(r) || i > 0 && bytes.Compare(part[i-1].End, x.Start) >= 0 {
					t.Fatalf("seed %d: the ranges that overlap %v are %v", seed, r, part)
				}
			}
			for _, key := range keys {
				want := model[string(key)]
				if set.contains(key) != want || rangesContain([]Range{r}, key) && rangesContain(part, key) != want {
					t.Fatalf("seed %d: key %v should be contained: %v; the ranges that overlap %v are %v", seed, key, want, r, part)
				}
			}
		}
	}
}
