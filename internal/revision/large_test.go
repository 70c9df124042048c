package revision

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// vary gives a random transaction leases, range deletions in any place, and ranges of all kinds.
func vary(rng *rand.Rand, t *kv.Transaction) {
	for _, branch := range [...][]kv.Operation{t.Then, t.Else} {
		for i := range branch {
			switch o := &branch[i]; {
			case o.Put != nil:
				o.Put.Lease = kv.LeaseID(rng.IntN(3))
			case o.Delete != nil && rng.IntN(2) == 0:
				o.Delete.Keys = randomSpan(rng)
			case o.Range != nil && rng.IntN(2) == 0:
				o.Range.Sort, o.Range.CountOnly, o.Range.KeysOnly = kv.SortKey, rng.IntN(4) == 0, rng.IntN(4) == 0
			case o.Transaction != nil:
				vary(rng, o.Transaction)
			}
		}
	}
}

// Whether a transaction is evaluated on the event loop or off it, and whatever is in flight, it has
// the same response and the same changes, and leaves the leases with the same keys.
func TestLargeWritesEqualOrdinaryOnes(t *testing.T) {
	larges := map[*largeWrite]bool{}
	for seed := range uint64(40) {
		ordinary, large := newWorld(t, Options{}), newWorld(t, Options{RangeKeysMax: 1})
		large.rng = rand.New(rand.NewPCG(seed, 1))
		rng := rand.New(rand.NewPCG(seed, 2))
		f := follower{w: large, previous: true}
		asked := map[RequestID]RequestID{}
		for _, w := range []*world{ordinary, large} {
			w.ok(grantOf(1, time.Hour))
			if seed%4 != 0 { // else puts name a lease that does not exist
				w.ok(grantOf(2, time.Hour))
			}
		}
		for range 150 {
			q := randomTransaction(rng, 2)
			if vary(rng, q.Transaction); writes(q.Transaction) {
				asked[ordinary.ask(q)] = large.ask(q)
			}
			ordinary.settle()
			for range rng.IntN(12) {
				large.now++
				large.step()
				larges[large.p.lead.sequencer.large] = true
			}
			f.follow(rng.IntN(3) == 0)
		}
		large.pass(time.Minute)
		for o, l := range asked {
			if a, b := ordinary.answers[o], large.answers[l]; !reflect.DeepEqual(a, b) {
				t.Fatalf("seed %d, request %d: %+v, %v; as a large write %+v, %v", seed, o, a.answer, a.err, b.answer, b.err)
			}
		}
		for !f.atEnd() {
			f.follow(true)
			large.settle()
		}
		f.check(t)
		look := &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: 1, Keys: true}}}
		for _, term := range []string{"the same", "the next"} {
			if a, b := ordinary.ok(look).Leases[0].Keys, large.ok(look).Leases[0].Keys; !reflect.DeepEqual(a, b) {
				t.Fatalf("seed %d: in %s term the lease has the keys %q, want %q", seed, term, b, a)
			}
			large.depose(0)
			large.lead()
		}
	}
	if len(larges) < 200 {
		t.Errorf("only %d large writes", len(larges))
	}
}

func deleteAll() *kv.RevisionedRequest {
	return then(kv.Operation{Delete: &kv.RevisionDelete{Keys: prefix("")}})
}

func TestBranchNotTakenIsNoLargeWrite(t *testing.T) {
	w := newWorld(t, Options{RangeKeysMax: 2})
	w.attach(0, 10)
	q := then(put("k", "v"))
	q.Transaction.Else = deleteAll().Transaction.Then
	w.ask(q)
	if w.read(0); w.p.lead.sequencer.large != nil || w.p.lead.history.proposed != 3 {
		t.Error("the put was not decided on its first read")
	}
}

// A large write is canceled at every step, with a revocation and a put behind it.
func TestCanceledLargeWriteHoldsNothingBack(t *testing.T) {
	for steps := range 60 {
		w := newWorld(t, Options{RangeKeysMax: 2})
		w.ok(grantOf(1, time.Hour))
		w.attach(1, 30)
		id := w.ask(deleteAll())
		for range steps {
			w.step()
		}
		behind := []RequestID{w.ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: 1}}), w.ask(then(put("k", "v")))}
		w.p.Cancel(id)
		w.pass(time.Second)
		for _, id := range behind {
			if r, ok := w.answers[id]; !ok || r.err != nil {
				t.Fatalf("after %d steps: request %d got %+v", steps, id, r)
			}
		}
		if n, admitted := w.count(), w.p.Load().CommitBytes; n != 1 || admitted != 0 {
			t.Fatalf("after %d steps: %d keys, %d bytes admitted", steps, n, admitted)
		}
	}
}

func TestCompactionOvertakesLargeWrite(t *testing.T) {
	w := newWorld(t, Options{RangeKeysMax: 2})
	w.attach(0, 10)
	w.attach(0, 10)
	id := w.ask(then(kv.Operation{Range: &kv.Range{Keys: prefix(""), Revision: 2}}, put("k", "v")))
	w.read(0) // the gather; now the large write waits for a reader
	w.ask(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}})
	w.settle()
	if r := w.answers[id]; kv.KindOf(errorOf(r)) != kv.TooOld || w.count() != 10 {
		t.Errorf("%+v, and %d keys", r, w.count())
	}
}

func TestResponseIsLimitedBeforeAnyEffect(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("long", strings.Repeat("v", 1<<20))))
	q := then(put("k", "v"))
	for range responseBytesMax >> 20 {
		q.Transaction.Then = append(q.Transaction.Then, kv.Operation{Range: &kv.Range{Keys: one("long")}})
	}
	if _, err := w.do(q); kv.KindOf(asError(err)) != kv.Limit || w.count() != 1 {
		t.Errorf("%v, and %d keys", err, w.count())
	}
}

func TestGatherOfSingleKeysIsBounded(t *testing.T) {
	w, q := newWorld(t, Options{}), then()
	for i := range gatherBytesMax>>20 + 2 {
		w.ok(then(put(fmt.Sprint(i), strings.Repeat("v", 1<<20))))
		q.Transaction.Then = append(q.Transaction.Then, kv.Operation{Delete: &kv.RevisionDelete{Keys: one(fmt.Sprint(i)), Previous: true}})
	}
	id := w.ask(q)
	if w.read(0); w.p.lead.sequencer.large == nil {
		t.Fatal("all values were gathered")
	}
	w.settle()
	if results := w.answers[id].answer.Results; len(results[len(results)-1].Rows[0].Value) != 1<<20 || w.count() != 0 {
		t.Errorf("%d keys are left", w.count())
	}
}
