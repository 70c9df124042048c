package txn

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// agedGuard returns a guard with a random age, and random latches on five keys.
func agedGuard(rng *rand.Rand) *Guard {
	g := &Guard{Age: kv.Age{byte(rng.IntN(20))}}
	for key := range byte(5) {
		if rng.IntN(3) == 0 {
			g.Latches = append(g.Latches, Latch{Span: kv.Span{Start: kv.Key{key}}, Mode: []Mode{Shared, Exclusive, Add, Add}[rng.IntN(4)]})
		}
	}
	for from := byte(rng.IntN(20)); from < 5; from += 3 {
		g.Latches = append(g.Latches, Latch{Span: kv.Span{Start: kv.Key{from}, End: kv.Key{from + 2}}, Wide: true, Mode: Shared})
	}
	return g
}

func guardsConflict(a, b *Guard) bool {
	mode := func(l Latch, key byte) Mode {
		if l.Span.Start[0] == key || l.Wide && l.Span.Contains(kv.Key{key}) {
			return l.Mode
		}
		return 0
	}
	for key := range byte(5) {
		for _, x := range a.Latches {
			for _, y := range b.Latches {
				if m, n := mode(x, key), mode(y, key); m != 0 && n != 0 && (m != n || m == Exclusive) {
					return true
				}
			}
		}
	}
	return false
}

// TestGuardsWaitExactlyForLocksAndElders compares the table with a search of all pairs of guards.
//
// Shows F7.
func TestGuardsWaitExactlyForLocksAndElders(t *testing.T) {
	for seed := range uint64(100) {
		rng, table := rand.New(rand.NewPCG(seed, 0)), NewTable(1000)
		var all []*Guard
		mustWait := func(g *Guard) bool {
			return slices.ContainsFunc(all, func(o *Guard) bool { return o != g && (o.Locked() || byAge(o, g) < 0) && guardsConflict(o, g) })
		}
		for step := 0; step < 200 || len(all) > 0; step++ {
			if i := rng.IntN(16); step < 200 && i >= len(all) {
				all = append(all, agedGuard(rng))
				table.Acquire(all[len(all)-1])
			} else {
				if i %= len(all); all[i].Locked() {
					table.Unlock(all[i])
				} else {
					table.Drop(all[i])
				}
				all = slices.Delete(all, i, i+1)
			}
			for g := table.NextGranted(); g != nil; g = table.NextGranted() {
				if o := table.OlderWaiter(g); o != nil {
					table.Wait(g, o)
				} else if o := table.Blocker(g); o != nil {
					table.Wait(g, o)
				} else if mustWait(g) {
					t.Fatalf("seed %d, step %d: a guard has passed a lock or an older guard", seed, step)
				} else {
					table.Lock(g)
				}
			}
			if slices.ContainsFunc(all, func(g *Guard) bool { return !g.Locked() && !mustWait(g) }) {
				t.Fatalf("seed %d, step %d: a guard waits without a reason", seed, step)
			}
		}
		if n := table.Len() + table.reserving + len(table.reservedSpans.latches); n != 0 {
			t.Fatalf("seed %d: %d keys and reservations are left", seed, n)
		}
	}
}
