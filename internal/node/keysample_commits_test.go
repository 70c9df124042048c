package node

import (
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestLoadSplitKeepsCommitsWhole(t *testing.T) {
	for distance, splits := range map[int]bool{4: true, 256: false} {
		var s keySample
		rng := rand.New(rand.NewPCG(1, 2))
		for range 2000 {
			first := rng.IntN(256)
			keys := []kv.Key{{byte(first)}, {byte(first + rng.IntN(distance))}}
			s.add(&kv.Request{Read: &kv.Read{Keys: keys}}, rng)
			s.add(&kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Key: keys[0]}, {Key: keys[1]}}}}, rng)
		}
		if key, skew := s.splitKey(); (key != nil) != splits || skew != kv.SkewNone {
			t.Errorf("with keys up to %d apart, the split key is %q, and the skew %v", distance, key, skew)
		}
	}
}
