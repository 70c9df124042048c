package fairqueue

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

type item struct {
	number    int
	kind      Kind
	partition kv.PartitionID
}

// Every item runs once, after the earlier items of its partition. An ordered item runs after all
// earlier items, and a small one is held only behind work of its own partition.
func TestOrder(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		l := Line[item]{
			Classify: func(x item) (Kind, kv.PartitionID) { return x.kind, x.partition },
			Size:     func(item) int64 { return 1 },
		}
		var pending []item
		run := func(items ...item) {
			for _, x := range items {
				i := slices.Index(pending, x)
				if i < 0 || slices.ContainsFunc(pending[:i], func(o item) bool { return x.kind == Ordered || o.partition == x.partition }) {
					t.Fatalf("seed %d: %v runs while these are pending: %v", seed, x, pending)
				}
				pending = slices.Delete(pending, i, i+1)
			}
		}
		var large *item
		for number := 0; number < 100 || l.Busy(); {
			if x, ok := l.Start(); ok {
				large = &x
			}
			if large != nil && rng.IntN(4) == 0 {
				run(*large)
				large = nil
				run(l.Finish()...)
			} else if number < 100 {
				x := item{number, []Kind{Small, Small, Small, Small, Small, Large, Ordered}[rng.IntN(7)], kv.PartitionID(1 + rng.IntN(6))}
				free := x.kind == Small && !slices.ContainsFunc(pending, func(o item) bool { return o.partition == x.partition })
				number, pending = number+1, append(pending, x)
				if run(l.Admit([]item{x})...); free && slices.Contains(pending, x) {
					t.Fatalf("seed %d: %v waits for other partitions: %v", seed, x, pending)
				}
			}
			if l.Bytes() != int64(len(pending)) {
				t.Fatalf("seed %d: the line holds %d bytes, want %d", seed, l.Bytes(), len(pending))
			}
		}
		if len(pending) > 0 {
			t.Fatalf("seed %d: these never ran: %v", seed, pending)
		}
	}
}
