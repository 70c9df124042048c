package revision

import (
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestImport: a keyspace that has taken the history of another one in cannot be told from it.
func TestImport(t *testing.T) {
	from, to := newWorld(t, Options{}), newWorld(t, Options{})
	from.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 5, TTL: 3 * time.Second}}})
	from.ok(then(put("a", "1"), put("b", "1")))
	from.ok(then(put("a", "2"), kv.Operation{Put: &kv.RevisionPut{Key: key("l"), Lease: 5}}))
	from.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}})
	from.ok(then(kv.Operation{Delete: &kv.RevisionDelete{Keys: one("b")}}, put("c", "1")))
	from.ok(then(put("a", "3")))

	rows := from.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), Revision: 3}}).Result.Rows
	first := &kv.Import{First: true}
	for _, x := range rows {
		if x.ModRevision < 3 {
			first.Changes = append(first.Changes, kv.Change{KeyValue: x})
		}
	}
	after := from.ok(&kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: 2}})
	last := &kv.Import{Changes: after.Changes, Newest: after.Revision, Compacted: 3}
	last.Leases = from.ok(&kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: 5, Keys: true}}}).Leases

	to.ok(&kv.RevisionedRequest{Import: first})
	if _, err := to.do(then(put("a", ""))); kv.KindOf(asError(err)) != kv.Unavailable {
		t.Errorf("a write into a keyspace that is being imported: %v", err)
	}
	to.depose(0)
	to.lead()
	if s := to.ok(&kv.RevisionedRequest{State: &kv.StateQuery{}}).State; !s.Importing {
		t.Error("a new leader does not know that the keyspace is being imported")
	}
	to.ok(&kv.RevisionedRequest{Import: last})

	for _, q := range []*kv.RevisionedRequest{
		{Range: &kv.Range{Keys: prefix("")}},
		{Range: &kv.Range{Keys: prefix(""), Revision: 3}},
		{Range: &kv.Range{Keys: prefix(""), Revision: 4}},
		{Changes: &kv.Changes{Keys: prefix(""), After: 2}},
		{Lease: &kv.LeaseRequest{List: true}},
		{Range: &kv.Range{Keys: one("a"), Revision: 2}},
		then(put("a", "4")),
		{Range: &kv.Range{Keys: prefix("")}},
	} {
		a, errA := from.do(q)
		b, errB := to.do(q)
		if a != nil && b != nil {
			for i := range b.Leases { // the time counts anew
				b.Leases[i].Left = a.Leases[i].Left
			}
		}
		if !reflect.DeepEqual(a, b) || kv.KindOf(asError(errA)) != kv.KindOf(asError(errB)) {
			t.Errorf("%+v: %+v, %v; imported %+v, %v", q, a, errA, b, errB)
		}
	}
	to.pass(4 * time.Second)
	if rows := to.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("l")}}).Result.Rows; len(rows) != 0 {
		t.Errorf("a key with a lease that has ended: %s", text(rows))
	}
	if _, err := to.do(&kv.RevisionedRequest{Import: first}); kv.KindOf(asError(err)) != kv.Exists {
		t.Errorf("an import into a keyspace that is in use: %v", err)
	}
}

// TestImportsMeetNothing: a history is applied at the first revision only, so nothing that came before an import may be decided during it, and
// no page may follow the last one.
func TestImportsMeetNothing(t *testing.T) {
	page := func(newest kv.Revision) *kv.RevisionedRequest {
		x := kv.KeyValue{Key: key("a"), Value: []byte("old"), CreateRevision: 2, ModRevision: 2, Version: 1}
		return &kv.RevisionedRequest{Import: &kv.Import{First: true, Changes: []kv.Change{{KeyValue: x}}, Newest: newest}}
	}
	w := newWorld(t, Options{})
	first := w.ask(then(put("b", "1"))) // the engine is asked
	if _, err := w.do(page(0)); kv.KindOf(asError(err)) != kv.Unavailable {
		t.Errorf("an import while a transaction waits: %v", err)
	}
	if r := w.answers[first]; r.err != nil {
		t.Error(r.err)
	}
	if _, err := w.do(page(0)); kv.KindOf(asError(err)) != kv.Exists {
		t.Errorf("an import after it: %v", err)
	}

	w = newWorld(t, Options{})
	w.ok(page(0))
	w.ok(page(0)) // nobody knew what became of the first copy
	last, again := w.ask(page(7)), w.ask(page(7))
	w.settle()
	if r := w.answers[last]; r.err != nil {
		t.Error(r.err)
	}
	if r := w.answers[again]; kv.KindOf(asError(r.err)) != kv.Unavailable {
		t.Errorf("a second copy of the last page: %v", r.err)
	}
	if a := w.ok(then(put("a", "new"))); a.Revision != 8 {
		t.Errorf("revision %d came after 7", a.Revision)
	}
}

// TestImportsDoNotMix: pages of two imports never come together, also if the leader changes, or the keyspace is made anew in the middle of one.
func TestImportsDoNotMix(t *testing.T) {
	page := func(id uint64, first bool, newest kv.Revision) *kv.RevisionedRequest {
		x := kv.KeyValue{Key: key("a"), Value: []byte{byte(id)}, CreateRevision: 2, ModRevision: 2, Version: 1}
		return &kv.RevisionedRequest{Import: &kv.Import{ID: id, First: first, Changes: []kv.Change{{KeyValue: x}}, Newest: newest}}
	}
	w := newWorld(t, Options{})
	refused := func(q *kv.RevisionedRequest) {
		t.Helper()
		if _, err := w.do(q); kv.KindOf(asError(err)) != kv.Exists {
			t.Errorf("%+v: %v", q.Import, err)
		}
	}
	refused(page(1, false, 0))
	refused(page(1, false, 9))
	w.ok(page(2, true, 0))
	refused(page(1, true, 0))
	w.depose(0)
	w.lead()
	refused(page(1, true, 9))
	w.ok(page(2, true, 0)) // once more
	w.ok(page(2, false, 9))
	if rows := w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("a")}}).Result.Rows; len(rows) != 1 || rows[0].Value[0] != 2 {
		t.Errorf("%s", text(rows))
	}
}

func asError(e *kv.Error) error {
	if e == nil {
		return nil
	}
	return e
}
