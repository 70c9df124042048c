package revision

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// overlapping returns a transaction with many counted ranges between its writes and deletions. The
// ranges may name any revision up to newest.
func overlapping(rng *rand.Rand, newest kv.Revision) *kv.RevisionedRequest {
	const keys = 30
	name := func(i int) string { return fmt.Sprintf("k%02d", i) }
	// Half of the keys end in a zero byte, and so directly follow a bound.
	stored := func(i int) string { return name(i/2) + "\x00"[:i%2] }
	span := func(most int) kv.Keys {
		from := rng.IntN(keys / 2)
		return kv.Keys{Key: key(name(from)), End: key(name(from + 1 + rng.IntN(most)))}
	}
	ops := []kv.Operation{put("other", "v")}
	for _, i := range rng.Perm(keys)[:20] {
		switch n := rng.IntN(40); {
		case n < 10:
			ops = append(ops, put(stored(i), fmt.Sprint(n)))
		case n < 14:
			ops = append(ops, kv.Operation{Delete: &kv.RevisionDelete{Keys: one(stored(i))}})
		case n < 15:
			ops = append(ops, kv.Operation{Delete: &kv.RevisionDelete{Keys: span(2)}})
		default:
			q := &kv.Range{
				Keys: span(keys / 2), Limit: 1 + rng.Int64N(6),
				CountOnly: rng.IntN(4) == 0, KeysOnly: rng.IntN(4) == 0, Descending: rng.IntN(2) == 0,
			}
			if rng.IntN(4) == 0 {
				q.Revision = newest - kv.Revision(rng.IntN(2))
			}
			ops = append(ops, kv.Operation{Range: q})
		}
	}
	return then(ops...)
}

// The event loop visits every row of every range, and so is a reference for the tallies.
func TestTalliesEqualVisitedRows(t *testing.T) {
	visiting, tallying := newWorld(t, Options{}), newWorld(t, Options{RangeKeysMax: 1})
	rng, succeeded := rand.New(rand.NewPCG(1, 2)), 0
	for i := range 400 {
		q := overlapping(rng, visiting.p.lead.history.committed)
		v, l := visiting.ask(q), tallying.ask(q)
		visiting.settle()
		tallying.settle()
		a, b := visiting.answers[v], tallying.answers[l]
		if !reflect.DeepEqual(a, b) {
			t.Fatalf("transaction %d: %+v, %v; with tallies %+v, %v", i, a.answer, a.err, b.answer, b.err)
		}
		if a.answer != nil {
			succeeded++
		}
	}
	if succeeded < 200 {
		t.Errorf("only %d transactions succeeded", succeeded)
	}
}
