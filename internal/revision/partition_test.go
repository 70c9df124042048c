package revision

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestSemantics goes through what etcd's clients rely on.
func TestSemantics(t *testing.T) {
	w := newWorld(t, Options{})
	get := func(q kv.Range) string {
		t.Helper()
		return text(w.ok(&kv.RevisionedRequest{Range: &q}).Result.Rows)
	}
	want := func(got, want string) {
		t.Helper()
		if strings.TrimSpace(got) != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	if a := w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("a")}}); a.Revision != 1 || len(a.Result.Rows) != 0 {
		t.Errorf("an empty keyspace: %+v", a)
	}
	if a := w.ok(then(put("a", "1"))); a.Revision != 2 {
		t.Errorf("the first change has revision %d", a.Revision)
	}
	w.ok(then(put("b", "1"), put("c", "1")))
	w.ok(then(put("a", "2")))
	want(get(kv.Range{Keys: one("a")}), "a=2@2/4#2")
	want(get(kv.Range{Keys: prefix("")}), "a=2@2/4#2 b=1@3/3#1 c=1@3/3#1")
	want(get(kv.Range{Keys: prefix(""), Revision: 2}), "a=1@2/2#1")
	want(get(kv.Range{Keys: prefix(""), Sort: kv.SortModRevision, Descending: true, Limit: 1}), "a=2@2/4#2")
	want(get(kv.Range{Keys: prefix(""), CreateMax: 2}), "a=2@2/4#2")
	want(get(kv.Range{Keys: prefix(""), Descending: true, Limit: 2, KeysOnly: true}), "c=@3/3#1 b=@3/3#1")

	guarded := func(rev int64, v string) *kv.RevisedAnswer {
		return w.ok(&kv.RevisionedRequest{Transaction: &kv.Transaction{
			Compares: []kv.Compare{{Keys: one("a"), Target: kv.CompareModRevision, Number: rev}},
			Then:     []kv.Operation{put("a", v)},
			Else:     []kv.Operation{{Range: &kv.Range{Keys: one("a")}}},
		}})
	}
	if a := guarded(2, "no"); a.Succeeded || a.Revision != 4 || text(a.Results[0].Rows) != "a=2@2/4#2 " {
		t.Errorf("a guarded update that is late: %+v", a)
	}
	if a := guarded(4, "3"); !a.Succeeded || a.Revision != 5 {
		t.Errorf("a guarded update: %+v", a)
	}
	a := w.ok(then(kv.Operation{Delete: &kv.RevisionDelete{Keys: prefix("b"), Previous: true}}, kv.Operation{Range: &kv.Range{Keys: prefix("")}}))
	if a.Revision != 6 || a.Results[0].Count != 1 || text(a.Results[0].Rows) != "b=1@3/3#1 " || text(a.Results[1].Rows) != "a=3@2/5#3 c=1@3/3#1 " {
		t.Errorf("a delete: %+v", a)
	}
	if a := w.ok(then(kv.Operation{Delete: &kv.RevisionDelete{Keys: prefix("x")}})); a.Revision != 6 || a.Results[0].Count != 0 {
		t.Errorf("a delete of nothing: %+v", a)
	}
	w.ok(then(put("b", "new")))
	want(get(kv.Range{Keys: one("b")}), "b=new@7/7#1")
	if _, err := w.do(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("a"), Revision: 8}}); kv.KindOf(err) != kv.Future {
		t.Errorf("a future revision: %v", err)
	}

	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 6}})
	if _, err := w.do(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("a"), Revision: 5}}); kv.KindOf(err) != kv.TooOld || err.Oldest != 6 {
		t.Errorf("a compacted revision: %v", err)
	}
	want(get(kv.Range{Keys: prefix(""), Revision: 6}), "a=3@2/5#3 c=1@3/3#1")
	for _, at := range []kv.Revision{6, 8} {
		if _, err := w.do(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: at}}); err == nil {
			t.Errorf("a compaction to %d succeeded", at)
		}
	}
}

// TestLeases: a lease takes its keys along, in one revision, when it ends; a renewal gives it its whole time again.
func TestLeases(t *testing.T) {
	w := newWorld(t, Options{})
	grant := func(id kv.LeaseID, ttl time.Duration) kv.LeaseState {
		return w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: id, TTL: ttl}}}).Leases[0]
	}
	leased := func(k string, id kv.LeaseID) kv.Operation {
		return kv.Operation{Put: &kv.RevisionPut{Key: key(k), Lease: id}}
	}
	all := func() string {
		return text(w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix("")}}).Result.Rows)
	}
	if l := grant(5, time.Millisecond); l.TTL != leaseTTLMin {
		t.Errorf("the least TTL: %+v", l)
	}
	if l := grant(0, 10*time.Second); l.ID == 0 {
		t.Errorf("no id was chosen: %+v", l)
	}
	w.ok(then(leased("a", 5), leased("b", 5), put("c", "")))
	w.ok(then(put("a", ""))) // it leaves the lease
	if _, err := w.do(then(leased("x", 77))); kv.KindOf(err) != kv.NoLease {
		t.Errorf("a lease that never was: %v", err)
	}
	for range 3 {
		w.pass(1500 * time.Millisecond)
		w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{5}}})
	}
	if got := all(); !strings.Contains(got, "b=") {
		t.Fatalf("a lease that was renewed ended: %s", got)
	}
	w.now = w.now.Add(time.Minute) // the node did not run
	w.pass(time.Second)
	if got := all(); !strings.Contains(got, "b=") {
		t.Fatalf("a pause of the leader ended a lease: %s", got)
	}
	w.depose(0)
	w.lead()
	w.pass(1900 * time.Millisecond)
	if got := all(); !strings.Contains(got, "b=") {
		t.Fatalf("a new leader did not give the lease its whole time: %s", got)
	}
	w.pass(time.Second)
	if got := all(); got != "a=@2/3#2 c=@2/2#1 " {
		t.Errorf("after the lease: %s", got)
	}
	w.ok(then(leased(strings.Repeat("k", kv.KeyBytesMax), w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}}).Leases[0].ID)))
	list := w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}}).Leases
	if len(list) != 1 || list[0].TTL != 10*time.Second {
		t.Errorf("leases left: %+v", list)
	}
	if l := w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{5}}}).Leases[0]; l.TTL != 0 {
		t.Errorf("a lease that has ended was renewed: %+v", l)
	}
}

// TestLeasesLastFromTheirRenewal: it counts when a lease was renewed, not when time was last looked at.
func TestLeasesLastFromTheirRenewal(t *testing.T) {
	const ttl = 2 * time.Second
	w := newWorld(t, Options{})
	w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 7, TTL: ttl}}})
	w.now = w.now.Add(90 * time.Millisecond)
	w.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{7}}})
	w.pass(ttl - 100*time.Millisecond)
	w.now = w.now.Add(50 * time.Millisecond)
	w.p.Tick()
	if w.p.lead.leases.get(7) == nil {
		t.Error("the lease has ended early")
	}
	w.pass(100 * time.Millisecond)
	if w.p.lead.leases.get(7) != nil {
		t.Error("the lease has no end")
	}
}

// TestDeposedLeaderIsSure: of what is in no entry yet the old leader says that another one can be asked. Only what is on its way to the log
// may happen or not.
func TestDeposedLeaderIsSure(t *testing.T) {
	w := newWorld(t, Options{})
	sent := w.ask(then(put("a", "1")))
	w.read(0)
	w.take()
	queued := w.ask(then(put("b", "1")))
	w.read(0)
	w.depose(0)
	for id, want := range map[RequestID]kv.Kind{sent: kv.Ambiguous, queued: kv.NotLeader} {
		if r := w.answers[id]; r.err == nil || r.err.Kind != want {
			t.Errorf("request %d: %v; want %v", id, r.err, want)
		}
	}
}

// TestDeposedWithAllKindsOfCommandsQueued: a comparison of replicas and an import may be queued, too, when the leader is deposed.
func TestDeposedWithAllKindsOfCommandsQueued(t *testing.T) {
	w := newWorld(t, Options{})
	id := w.ask(then(put("a", "1")))
	for len(w.reads) > 0 {
		w.read(0)
	}
	w.p.ProposeDigest(1)
	w.depose(0)
	if r := w.answers[id]; kv.KindOf(asError(r.err)) != kv.NotLeader {
		t.Errorf("a write that never reached the log: %+v", r)
	}
	w.lead()
	page := w.ask(&kv.RevisionedRequest{Import: &kv.Import{First: true, Newest: 2}})
	w.depose(0)
	if r, ok := w.answers[page]; !ok || r.err == nil {
		t.Errorf("a page of an import that never reached the log: %+v", r)
	}
}
