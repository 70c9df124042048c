package node

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestKeySampleNamesSkews(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct {
		name     string
		requests int
		key      func(i int) int
		skew     kv.Skew
		from, to string
	}{
		{"uniform", 10000, func(int) int { return rng.IntN(10000) }, kv.SkewNone, "04000", "06000"},
		{"half on one key", 10000, func(i int) int { return 7 + i%2*rng.IntN(10000) }, kv.SkewHotKey, "00007", "00007"},
		{"a fifth on one key", 10000, func(i int) int { return min(i%5, 1) * rng.IntN(10000) }, kv.SkewNone, "02700", "04800"},
		{"ascending, by several writers", 10000, func(i int) int { return i + rng.IntN(64) }, kv.SkewSequential, "04000", "06000"},
		{"descending", 10000, func(i int) int { return 10000 - i }, kv.SkewSequential, "04000", "06000"},
		{"too few", 10, func(int) int { return 1 }, kv.SkewNone, "", ""},
	} {
		var s keySample
		for i := range c.requests {
			s.add(&kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Key: fmt.Appendf(nil, "%05d", c.key(i))}}}}, rng)
		}
		if key, skew := s.splitKey(); skew != c.skew || string(key) < c.from || string(key) > c.to {
			t.Errorf("%s: %q at %q", c.name, skew, key)
		}
	}
}
