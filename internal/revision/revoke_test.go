package revision

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

func grantOf(id kv.LeaseID, ttl time.Duration) *kv.RevisionedRequest {
	return &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: id, TTL: ttl}}}
}

// attach puts so many keys under a lease.
func (w *world) attach(id kv.LeaseID, keys int) {
	q := then()
	for i := range keys {
		q.Transaction.Then = append(q.Transaction.Then, kv.Operation{Put: &kv.RevisionPut{Key: key(fmt.Sprintf("%d/%06d", id, i)), Lease: id}})
	}
	w.ok(q)
}

func (w *world) count() int64 {
	return w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), CountOnly: true}}).Result.Count
}

// Whether the leader lists the keys or the replicas find them, and whatever is in flight meanwhile,
// clients get the same responses and the same changes. Lease IDs are granted again at once.
func TestUnlistedRevocationsEqualListedOnes(t *testing.T) {
	for seed := range uint64(40) {
		listed, found := newWorld(t, Options{}), newWorld(t, Options{RecentBytesMax: 800})
		found.rng = rand.New(rand.NewPCG(seed, 1))
		rng := rand.New(rand.NewPCG(seed, 2))
		f := follower{w: found, previous: true}
		asked := map[RequestID]RequestID{}
		ask := func(q *kv.RevisionedRequest) {
			asked[listed.ask(q)] = found.ask(q)
			listed.settle()
		}
		for range 60 {
			id := kv.LeaseID(1 + rng.IntN(2))
			for found.p.lead.sequencer.queue.Len() > 0 { // a request about leases overtakes transactions
				found.step()
			}
			if rng.IntN(2) == 0 {
				ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: id}})
			}
			ask(grantOf(id, time.Hour))
			for range 3 {
				q := then(kv.Operation{Range: &kv.Range{Keys: randomSpan(rng)}})
				for _, k := range randomKeys(rng)[:2] {
					q.Transaction.Then = append(q.Transaction.Then, kv.Operation{Put: &kv.RevisionPut{Key: key(k), Value: []byte(k), Lease: kv.LeaseID(rng.IntN(3)), Previous: true}})
				}
				ask(q)
				found.step()
				f.follow(true)
			}
		}
		found.settle()
		for l, f := range asked {
			a, b := listed.answers[l], found.answers[f]
			if kv.KindOf(errorOf(a)) != kv.KindOf(errorOf(b)) || !reflect.DeepEqual(a.answer, b.answer) {
				t.Fatalf("seed %d, request %d: %+v, %v; unlisted: %+v, %v", seed, l, a.answer, a.err, b.answer, b.err)
			}
		}
		for !f.atEnd() {
			f.follow(true)
			found.settle()
		}
		if f.check(t); found.p.lead.leases.unlisted == 0 {
			t.Fatalf("seed %d: every revocation was listed", seed)
		}
	}
}

func TestLargeLeaseEndsInOneSmallEntry(t *testing.T) {
	const keys = 7000
	w := newWorld(t, Options{})
	w.ok(grantOf(1, leaseTTLMin))
	w.attach(1, keys)
	w.depose(0)
	w.lead() // the next leader knows the size, too
	a := w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: 1, Keys: true}}})
	if l := a.Leases[0]; l.TTL != leaseTTLMin || len(l.Keys) != keys || string(l.Keys[7]) != string(key("1/000007")) {
		t.Errorf("a lease of %v with %d keys", l.TTL, len(l.Keys))
	}
	before := len(w.log)
	w.pass(leaseTTLMin)
	if log := w.log[before:]; len(log) != 1 || len(log[0]) > 100 || w.count() != 0 || w.p.lead.history.applied != a.Revision+1 {
		t.Errorf("%d entries led from revision %d to %d, and left %d keys", len(log), a.Revision, w.p.lead.history.applied, w.count())
	}
}

func TestOnlyItsOwnKeysWaitForUnlistedRevocation(t *testing.T) {
	w := newWorld(t, Options{RecentBytesMax: 16})
	w.ok(grantOf(1, time.Hour))
	w.attach(1, 1)
	w.ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: 1}})
	other := w.ask(then(put("other", "1")))
	w.read(0)
	w.take()
	w.commit()
	if w.answers[other].answer == nil {
		t.Error("a put of another key waits until the revocation is applied")
	}
	if rows := w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("1/000000")}}).Result.Rows; len(rows) != 0 {
		t.Errorf("after the revocation was committed: %s", text(rows))
	}
}

func TestLeasesThatEndTogetherAreSpreadOverTicks(t *testing.T) {
	const leases, keys = 10, 20
	w := newWorld(t, Options{RecentBytesMax: 16 * 2 * keys * attachedBytes(len(key("10/000000")))})
	for id := range kv.LeaseID(leases) {
		w.ok(grantOf(id+1, leaseTTLMin))
		w.attach(id+1, keys)
	}
	w.pass(leaseTTLMin)
	if n := w.count(); n != (leases-2)*keys {
		t.Errorf("%d keys are left after one tick, which has room for two leases", n)
	}
	if w.pass(time.Second); w.count() != 0 {
		t.Errorf("%d keys are left", w.count())
	}
}

func TestFullLeaseTakesNoFurtherKey(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(grantOf(1, time.Hour))
	w.attach(1, 1)
	w.p.lead.leases.get(1).size = leaseBytesMax
	w.attach(1, 1) // the same key again
	if _, err := w.do(then(kv.Operation{Put: &kv.RevisionPut{Key: key("other"), Lease: 1}})); kv.KindOf(asError(err)) != kv.Limit || w.count() != 1 {
		t.Errorf("%v, and %d keys", err, w.count())
	}
}

// Listed deletions that exceed one entry take several revisions, and leave no key behind.
func TestListedRevocationSpansEntries(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("writes more than a full log entry of keys")
	}
	const keyBytes, batch = 4000, 100
	w := newWorld(t, Options{})
	w.ok(grantOf(1, time.Hour))
	var before kv.Revision
	for n := 0; 2*n*keyBytes <= entryBytesMax; n += batch { // a deletion also removes the lease's row
		q := then()
		for i := range batch {
			q.Transaction.Then = append(q.Transaction.Then, kv.Operation{Put: &kv.RevisionPut{Key: key(fmt.Sprintf("%-*d", keyBytes, n+i)), Lease: 1}})
		}
		before = w.ok(q).Revision
	}
	imported, _ := w.p.lead.leases.byID.Min()
	imported.size += leaseBytesMax + entryBytesMax // only a lease from an import is this large, and is listed
	if a := w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: 1}}); a.Revision != before+2 {
		t.Errorf("the revocation took %d revisions, want 2", a.Revision-before)
	}
	w.depose(0)
	w.lead()
	if n := w.count(); n != 0 {
		t.Errorf("%d keys are left", n)
	}
}

// A lease that ends while its keys are being read is reported as ended, not as alive without keys.
func TestRevocationOvertakesListingOfKeys(t *testing.T) {
	w := newWorld(t, Options{RecentBytesMax: 800})
	w.ok(grantOf(1, time.Hour))
	w.attach(1, 10)
	id := w.ask(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: 1, Keys: true}}})
	late := w.reads
	w.reads = nil
	w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: 1}})
	w.reads = late
	w.settle()
	if got := w.answers[id].answer.Leases; !reflect.DeepEqual(got, []kv.LeaseState{{ID: 1}}) {
		t.Errorf("got %+v, want a lease that has ended", got)
	}
}
