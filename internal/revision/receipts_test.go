package revision

import (
	"reflect"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// named gives a write an ID of node 5 for the present term.
func (w *world) named(slot uint16, seq uint64, q *kv.RevisionedRequest) *kv.RevisionedRequest {
	x := *q
	x.ID = kv.WriteID{Node: 5, Slot: slot, Seq: seq, Term: w.term}
	return &x
}

func queryOf(q *kv.RevisionedRequest) *kv.RevisionedRequest {
	write := *q
	write.ID = kv.WriteID{}
	return &kv.RevisionedRequest{Receipt: &kv.ReceiptQuery{ID: q.ID, Write: &write}}
}

func (w *world) refused(kind kv.Kind, q *kv.RevisionedRequest) *kv.Error {
	w.t.Helper()
	a, err := w.do(q)
	if err == nil || err.Kind != kind {
		w.t.Fatalf("%+v: got %+v, %v; want %s", q, a, err, kind)
	}
	return err
}

func (w *world) newTerm() {
	w.depose(0)
	w.lead()
}

func compactTo(r kv.Revision) *kv.RevisionedRequest {
	return &kv.RevisionedRequest{Compact: &kv.Compact{Revision: r}}
}

func (w *world) receiptRows() (n int) {
	r, err := w.engine.NewReader()
	w.must(err)
	defer r.Close()
	first := rowKey(testKeyspace, rowReceipt)
	w.must(r.Rows(kv.Span{Start: first, End: kv.PrefixEnd(first)}, func(kv.Key, []byte) error { n++; return nil }))
	return n
}

// TestResponsesAreRebuilt asks a later leader for each kind of write, after the keys were
// overwritten, the lease was revoked and the history was compacted.
func TestResponsesAreRebuilt(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1"), put("b", "1")))
	w.ok(then(put("a", "2")))
	writes := []*kv.RevisionedRequest{
		{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: time.Second}}},
		{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 9, TTL: time.Hour}}},
		{Transaction: &kv.Transaction{
			Compares: []kv.Compare{{Keys: one("a"), Target: kv.CompareValue, Value: []byte("1")}},
			Then:     []kv.Operation{{Range: &kv.Range{Keys: prefix(""), Revision: 1000}}},
			Else: []kv.Operation{
				{Range: &kv.Range{Keys: one("a"), Revision: 2}},
				{Put: &kv.RevisionPut{Key: key("a"), Value: []byte("3"), Lease: 9, Previous: true}},
				{Delete: &kv.RevisionDelete{Keys: prefix("b"), Previous: true}},
				{Range: &kv.Range{Keys: prefix("")}},
			},
		}},
		{Lease: &kv.LeaseRequest{Revoke: 9}},
		compactTo(5),
	}
	var responses []*kv.RevisedAnswer
	for i := range writes {
		writes[i] = w.named(uint16(i), 1, writes[i])
		responses = append(responses, w.ok(writes[i]))
	}
	w.ok(compactTo(w.ok(then(put("a", "4"), put("b", "4"))).Revision))
	for range 2 {
		for i, q := range writes {
			if got := w.ok(queryOf(q)); !reflect.DeepEqual(got, responses[i]) {
				t.Errorf("write %d in term %d: the rebuilt response is %+v, the original %+v", i, w.term, got, responses[i])
			}
		}
		w.newTerm()
	}
}

func TestQueryWaitsForTheLog(t *testing.T) {
	for _, write := range []*kv.RevisionedRequest{then(put("a", "1")), compactTo(1)} {
		for survive, want := range []kv.Kind{kv.Aborted, 0} {
			w := newWorld(t, Options{})
			q := w.named(0, 1, write)
			w.ask(q)
			for len(w.reads) > 0 {
				w.read(0)
			}
			w.take()
			id := w.ask(queryOf(q))
			if r, ok := w.answers[id]; ok || len(w.reads) > 0 {
				t.Fatalf("a query is answered before the write is committed: %+v", r)
			}
			w.depose(survive)
			w.lead()
			if _, err := w.do(queryOf(q)); (err == nil) != (want == 0) || err != nil && err.Kind != want {
				t.Errorf("%d entries survived: got %v, want %v", survive, err, want)
			}
		}
	}
}

func TestNotExecutedIsFinal(t *testing.T) {
	w := newWorld(t, Options{})
	late, waiting := w.named(0, 1, then(put("a", "1"))), w.named(1, 2, then(put("a", "2")))
	w.refused(kv.Aborted, queryOf(late))
	w.refused(kv.Aborted, late)

	id := w.ask(waiting) // for the engine
	w.refused(kv.Aborted, queryOf(waiting))
	if err := w.answers[id].err; err == nil || err.Kind != kv.Aborted {
		t.Errorf("a write that waited when its ID was closed: %v", err)
	}

	w.newTerm()
	w.refused(kv.StaleTerm, late)
	future := w.named(0, 3, then(put("a", "3")))
	future.ID.Term++
	w.refused(kv.StaleTerm, queryOf(future))
	if a := w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("a")}}); a.Revision != firstRevision {
		t.Errorf("something was written: %s", text(a.Result.Rows))
	}
}

func TestOlderWriteKeepsOutOfItsSlot(t *testing.T) {
	w := newWorld(t, Options{})
	newer := w.named(0, 20, then(put("a", "new")))
	w.ok(newer)
	w.newTerm()
	older := w.named(0, 10, then(put("a", "old")))
	if err := w.refused(kv.Aborted, older); err.Got != 20 {
		t.Errorf("the node is told to continue above %d, not 20", err.Got)
	}
	w.refused(kv.Expired, queryOf(older))
	w.ok(queryOf(newer))
}

// TestGarbageCollectionLags also changes the leader more often than the window lasts.
func TestGarbageCollectionLags(t *testing.T) {
	const window = 10 * time.Second
	w := newWorld(t, Options{ReceiptWindow: window})
	q := w.named(0, 1, then(put("a", "1"), kv.Operation{Range: &kv.Range{Keys: one("a")}}))
	w.ok(q)
	w.newTerm()
	w.ok(compactTo(w.ok(then(put("a", "2"))).Revision))
	past := &kv.RevisionedRequest{Range: &kv.Range{Keys: one("a"), Revision: 2}}
	digest := w.ok(&kv.RevisionedRequest{Digest: &kv.RevisionDigest{}})
	for range 3 {
		w.pass(window * 3 / 10)
		w.newTerm()
		w.ok(queryOf(q))
		w.refused(kv.TooOld, past)
		task, _ := Local(past, w.desc)
		w.requests++
		task.Partition, task.Request = testPartition, w.requests
		w.Read(task)
		w.settle()
		if err := w.answers[w.requests].err; err == nil || err.Kind != kv.TooOld {
			t.Errorf("a local read below the compaction: %v", err)
		}
	}
	w.pass(window * 2 / 10)
	if gc := w.machine.State().GC; gc != 2 || w.p.Waiting() != 0 {
		t.Errorf("after the window the GC threshold is %d, and %d things wait", gc, w.p.Waiting())
	}
	w.refused(kv.Expired, queryOf(q))
	if after := w.ok(&kv.RevisionedRequest{Digest: &kv.RevisionDigest{}}); after.Digest != digest.Digest || after.Compacted != 3 || digest.Compacted != 3 {
		t.Errorf("the digest changed with the GC threshold: %+v, then %+v", digest, after)
	}
}

// TestResponsesWithoutKeysHoldNothingBack: the space of deleted keys returns without a delay.
func TestResponsesWithoutKeysHoldNothingBack(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1"), put("b", "1")))
	q := w.named(0, 1, then(
		kv.Operation{Transaction: &kv.Transaction{
			Compares: []kv.Compare{{Keys: one("a"), Number: 7}},
			Else:     []kv.Operation{{Range: &kv.Range{Keys: prefix(""), CountOnly: true}}},
		}},
		kv.Operation{Delete: &kv.RevisionDelete{Keys: prefix("")}},
	))
	original := w.ok(q)
	w.newTerm()
	w.ok(compactTo(w.ok(then(put("a", "2"))).Revision))
	if gc := w.machine.State().GC; gc != 3 {
		t.Errorf("the GC threshold is %d, not 3", gc)
	}
	if got := w.ok(queryOf(q)); !reflect.DeepEqual(got, original) {
		t.Errorf("the stored response is %+v, the original %+v", got, original)
	}
}

// FuzzReceipt: a stored receipt is refused, or decodes to what encodes to the same again.
func FuzzReceipt(f *testing.F) {
	f.Add(receiptRow(nil, 1, 1, 1, receipt{seq: 9, revision: 300, lease: 7, oldest: 299}).Value)
	f.Add(receiptRow(nil, 1, 1, 1, receipt{seq: 9, revision: 300, outline: []byte{5, 1, 2, 10, 0}}).Value)
	f.Fuzz(func(t *testing.T, b []byte) {
		value := codec.NewReader(b)
		r := readReceipt(&value)
		if value.Failed() {
			return
		}
		value = codec.NewReader(receiptRow(nil, 1, 1, 1, r).Value)
		if again := readReceipt(&value); value.Failed() || !reflect.DeepEqual(again, r) {
			t.Fatalf("%+v became %+v", r, again)
		}
		x, _ := decodeOutline(r.outline)
		if outline, ok := appendOutline(nil, x.Succeeded, x.Results); ok {
			if again, ok := decodeOutline(outline); !ok || !reflect.DeepEqual(again, x) {
				t.Fatalf("%+v became %+v", x, again)
			}
		}
	})
}

func TestReceiptsOfSilentNodesAreDeleted(t *testing.T) {
	const window = 10 * time.Second
	w := newWorld(t, Options{ReceiptWindow: window})
	executed, closed := w.named(3, 7, then(put("a", "1"))), w.named(4, 8, then(put("a", "2")))
	w.ok(executed)
	w.refused(kv.Aborted, queryOf(closed))
	for seq := range uint64(5) {
		w.pass(window / 2)
		other := w.named(0, seq+1, then(put("b", "1")))
		other.ID.Node++
		w.ok(other)
	}
	if n := w.receiptRows(); n != 1 {
		t.Errorf("%d receipts are left, want that of the other node", n)
	}
	w.refused(kv.Aborted, closed)
	w.newTerm()
	w.refused(kv.Expired, queryOf(executed))
	w.ok(w.named(3, 9, then(put("a", "3"))))
}

func TestMalformedIDsAreRefused(t *testing.T) {
	w := newWorld(t, Options{})
	read := w.named(0, 1, &kv.RevisionedRequest{Range: &kv.Range{Keys: one("a")}})
	foreign := w.named(0, 1, then(kv.Operation{Put: &kv.RevisionPut{Key: kv.MakeKey(3, []byte("a"))}}))
	for _, q := range []*kv.RevisionedRequest{
		read, queryOf(read), queryOf(foreign), w.named(1, 0, compactTo(1)), queryOf(compactTo(1)), {Receipt: &kv.ReceiptQuery{ID: read.ID}},
	} {
		w.refused(kv.Invalid, q)
	}
}
