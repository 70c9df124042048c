package failureorder

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestOrderIsTheSameInEveryScheme(t *testing.T) {
	ordered := []string{"a", "z", "aa", "za", "az", "aaa", "baa", "aab"}
	for buckets := range 300 {
		ks := kv.Keyspace{ID: 7, Scheme: kv.SchemeHash, Partitions: buckets}
		if buckets == 0 {
			ks.Scheme = kv.SchemeRange
		}
		var ranks []Rank
		for _, class := range []Class{Condition, Bound, Sum} {
			for _, key := range ordered {
				ranks = append(ranks, Rank{class, ks.FullKey([]byte(key))})
			}
			ranks = append(ranks, Rank{class, kv.MakeKey(8, []byte("a"))})
		}
		for i, a := range ranks {
			for j, b := range ranks {
				if a.Precedes(b) != (i < j) {
					t.Fatalf("%d buckets: %q precedes %q: %t", buckets, a, b, a.Precedes(b))
				}
			}
		}
	}
}
