package revision

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestOrderDecidesAll: whatever waits for the engine, for the log or to be applied, transactions come to the same as if each were at its end
// before the next one begins. And whoever follows the changes hears of all of them, once, in order.
func TestOrderDecidesAll(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			quick, slow := newWorld(t, Options{}), newWorld(t, Options{RecentBytesMax: 400})
			slow.rng = rand.New(rand.NewPCG(seed, 1))
			rng := rand.New(rand.NewPCG(seed, 2))
			f := follower{w: slow, previous: seed%2 == 0}
			type pair struct{ quick, slow RequestID }
			var asked []pair
			for range 150 {
				q := randomTransaction(rng, 2)
				p := pair{quick.ask(q), slow.ask(q)}
				quick.settle()
				if writes(q.Transaction) { // others see what is committed when they come
					asked = append(asked, p)
				}
				for range rng.IntN(6) {
					slow.step()
				}
				f.follow(rng.IntN(3) == 0)
			}
			slow.settle()
			for i, p := range asked {
				a, b := quick.answers[p.quick], slow.answers[p.slow]
				if kv.KindOf(errorOf(a)) != kv.KindOf(errorOf(b)) {
					t.Fatalf("request %d: %v, %v", i, a.err, b.err)
				}
				if a.err == nil && !reflect.DeepEqual(a.answer.Results, b.answer.Results) {
					t.Fatalf("request %d: %+v, %+v", i, a.answer, b.answer)
				}
			}
			for !f.atEnd() {
				f.follow(true)
				slow.settle()
			}
			f.check(t)
		})
	}
}

func errorOf(r reply) error {
	if r.err == nil {
		return nil
	}
	return r.err
}

// randomTransaction is one over a few keys.
func randomTransaction(rng *rand.Rand, depth int) *kv.RevisionedRequest {
	return &kv.RevisionedRequest{Transaction: randomBody(rng, depth, randomKeys(rng))}
}

// randomKeys are in random order, so that none need be written twice.
func randomKeys(rng *rand.Rand) []string {
	k := []string{"a", "ab", "b", "c", "d", "da"}
	rng.Shuffle(len(k), func(i, j int) { k[i], k[j] = k[j], k[i] })
	return k
}

func randomBody(rng *rand.Rand, depth int, keys []string) *kv.Transaction {
	t := &kv.Transaction{}
	for range rng.IntN(2) {
		t.Compares = append(t.Compares, kv.Compare{
			Keys: randomSpan(rng), Target: kv.CompareTarget(rng.IntN(4)), Result: kv.CompareResult(rng.IntN(4)),
			Number: int64(rng.IntN(20)), Value: []byte{byte('0' + rng.IntN(10))},
		})
	}
	for _, branch := range []*[]kv.Operation{&t.Then, &t.Else} {
		left := keys
		for range 1 + rng.IntN(2) {
			switch n := rng.IntN(8); {
			case n < 5:
				*branch = append(*branch, kv.Operation{Put: &kv.RevisionPut{Key: key(left[0]), Value: []byte{byte('0' + rng.IntN(10))}, Previous: rng.IntN(2) == 0}})
				left = left[1:]
			case n == 5:
				*branch = append(*branch, kv.Operation{Delete: &kv.RevisionDelete{Keys: one(left[0]), Previous: rng.IntN(2) == 0}})
				left = left[1:]
			case n == 6 && depth > 0:
				*branch = append(*branch, kv.Operation{Transaction: randomBody(rng, depth-1, left)})
				left = left[2:]
			default:
				*branch = append(*branch, kv.Operation{Range: &kv.Range{Keys: randomSpan(rng), Limit: int64(rng.IntN(3)), Sort: kv.SortTarget(rng.IntN(5)), Descending: rng.IntN(2) == 0}})
			}
			if len(left) < 3 {
				break
			}
		}
	}
	if rng.IntN(10) == 0 {
		t.Then = append(t.Then, kv.Operation{Delete: &kv.RevisionDelete{Keys: prefix([]string{"", "a", "d"}[rng.IntN(3)])}})
	}
	return t
}

func randomSpan(rng *rand.Rand) kv.Keys {
	k := randomKeys(rng)[0]
	if rng.IntN(2) == 0 {
		return one(k)
	}
	return prefix(k[:rng.IntN(len(k)+1)])
}

// follower asks for changes, again and again.
type follower struct {
	w        *world
	previous bool
	after    kv.Revision
	asked    RequestID
	changes  []kv.Change
}

func (f *follower) follow(wait bool) {
	if r, ok := f.w.answers[f.asked]; ok {
		if r.err != nil {
			f.w.t.Fatal(r.err)
		}
		f.changes = append(f.changes, r.answer.Changes...)
		f.after, f.asked = r.answer.Revision, 0
	}
	if f.asked == 0 {
		q := &kv.Changes{Keys: prefix(""), After: f.after, Previous: f.previous, Bytes: 30}
		if wait {
			q.Wait = 1
		}
		f.asked = f.w.ask(&kv.RevisionedRequest{Changes: q})
	}
}

func (f *follower) atEnd() bool { return f.after >= f.w.p.lead.history.committed }

// check replays the changes, and compares them with what is there at each revision.
func (f *follower) check(t *testing.T) {
	state := map[string]kv.KeyValue{}
	for i, c := range f.changes {
		if i > 0 && c.ModRevision != f.changes[i-1].ModRevision && c.ModRevision != f.changes[i-1].ModRevision+1 {
			t.Fatalf("revision %d came after %d", c.ModRevision, f.changes[i-1].ModRevision)
		}
		before, ok := state[string(c.Key)]
		if f.previous && (ok != (c.Previous != nil) || ok && !reflect.DeepEqual(before, *c.Previous)) {
			t.Fatalf("before %+v was %+v, not %+v", c, before, c.Previous)
		}
		if delete(state, string(c.Key)); !c.Deleted {
			state[string(c.Key)] = c.KeyValue
		}
		if i+1 < len(f.changes) && f.changes[i+1].ModRevision == c.ModRevision {
			continue
		}
		var want []kv.KeyValue
		for _, x := range state {
			want = append(want, x)
		}
		slices.SortFunc(want, func(a, b kv.KeyValue) int { return slices.Compare(a.Key, b.Key) })
		if got := f.w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), Revision: c.ModRevision}}).Result.Rows; text(got) != text(want) {
			t.Fatalf("at revision %d: %s, by the changes %s", c.ModRevision, text(got), text(want))
		}
	}
}
