package revision

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/machine"
)

func jumpTo(r kv.Revision) *kv.RevisionedRequest { return &kv.RevisionedRequest{Jump: &kv.Jump{To: r}} }

func rangeAt(r kv.Revision) *kv.Range { return &kv.Range{Keys: one("a"), Revision: r} }

func changesAfter(r kv.Revision, wait time.Duration) *kv.RevisionedRequest {
	return &kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: r, Wait: wait}}
}

// checkGap expects a=2 at revision 3, a gap up to 100, and one change at 101.
func checkGap(t *testing.T, ask func(*kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error)) {
	t.Helper()
	for r, inGap := range map[kv.Revision]bool{3: false, 4: true, 99: true, 100: false} {
		for _, q := range []*kv.RevisionedRequest{{Range: rangeAt(r)}, then(kv.Operation{Range: rangeAt(r)}), {Digest: &kv.RevisionDigest{Revision: r}}} {
			a, err := ask(q)
			if inGap != (err != nil) || inGap && (err.Kind != kv.TooOld || err.Oldest != 100) {
				t.Errorf("%+v at %d: %v", q, r, err)
			} else if !inGap && q.Range != nil && text(a.Result.Rows) != "a=2@2/3#2 " {
				t.Errorf("at %d: %s", r, text(a.Result.Rows))
			}
		}
	}
	for after, want := range map[kv.Revision]int{1: 3, 3: 1, 4: -1, 98: -1, 99: 1, 100: 1} {
		a, err := ask(changesAfter(after, 0))
		if want < 0 && (err == nil || err.Kind != kv.TooOld || err.Oldest != 100) || want >= 0 && (err != nil || len(a.Changes) != want) {
			t.Errorf("changes after %d: %+v, %v", after, a, err)
		}
	}
	if a, _ := ask(&kv.RevisionedRequest{State: &kv.StateQuery{Gaps: true}}); len(a.State.Gaps) != 1 || a.State.Gaps[0] != (kv.RevisionGap{After: 3, To: 100}) {
		t.Errorf("the gaps are %v", a.State.Gaps)
	}
	if a, _ := ask(&kv.RevisionedRequest{State: &kv.StateQuery{}}); a.State.Gaps != nil {
		t.Error("a client that has not asked for the gaps, and may not know them, gets them")
	}
}

func TestGapIsRefusedEverywhere(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(changesAfter(1, 0)) // from now on changes are kept in memory
	w.ok(then(put("a", "1")))
	w.ok(then(put("a", "2")))
	w.ok(jumpTo(100))
	if a := w.ok(jumpTo(50)); a.Revision != 100 {
		t.Errorf("a late jump leaves revision %d", a.Revision)
	}
	if a := w.ok(then(put("a", "3"))); a.Revision != 101 {
		t.Errorf("the first write makes revision %d", a.Revision)
	}
	if _, err := w.do(then(put("b", ""), kv.Operation{Range: rangeAt(50)})); err == nil || err.Kind != kv.TooOld {
		t.Errorf("a write that reads in the gap: %v", err)
	}
	checkGap(t, w.do)
	checkGap(t, w.fromReplica)
	w.depose(0)
	w.lead()
	checkGap(t, w.do)

	if a := w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 50}}); a.Compacted != 100 {
		t.Errorf("a compaction in the gap goes to %d", a.Compacted)
	}
	w.ok(&kv.RevisionedRequest{Range: rangeAt(100)})
}

// A client may wait at a revision that is still in the future when the jump skips it.
func TestJumpOvertakesWaitingClient(t *testing.T) {
	w := newWorld(t, Options{})
	waiting := w.ask(changesAfter(50, time.Minute))
	w.ok(jumpTo(100))
	w.ok(then(put("a", "1")))
	if a := w.answers[waiting].answer; a == nil || a.Revision != 50 || len(a.Changes) != 0 {
		t.Fatalf("it is carried across the gap: %+v", a)
	}
	if _, err := w.do(changesAfter(50, time.Minute)); err == nil || err.Kind != kv.TooOld {
		t.Errorf("its next request: %v", err)
	}
}

func TestLostJumpSkipsNothing(t *testing.T) {
	w := newWorld(t, Options{})
	w.ask(jumpTo(100))
	read := w.ask(&kv.RevisionedRequest{Range: rangeAt(2)})
	w.read(0)
	if err := w.answers[read].err; err == nil || err.Kind != kv.Future {
		t.Errorf("a read in a gap that is not committed: %v", err)
	}
	w.depose(0)
	w.lead()
	if a := w.ok(then(put("a", "1"))); a.Revision != 2 {
		t.Errorf("revision %d", a.Revision)
	}
}

func TestGapsAreBounded(t *testing.T) {
	w := newWorld(t, Options{})
	to := kv.Revision(10)
	for range kv.RevisionGapsMax {
		to = w.ok(jumpTo(to)).Revision + 10
	}
	if _, err := w.do(jumpTo(to)); err == nil || err.Kind != kv.Limit {
		t.Fatalf("one more gap: %v", err)
	}
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: to - 10}})
	w.ok(jumpTo(to))

	w = newWorld(t, Options{})
	gap := kv.RevisionGaps{{After: 3, To: 100}}
	for _, q := range []*kv.RevisionedRequest{
		jumpTo(kv.RevisionBelowAll),
		{Import: &kv.Import{First: true, Gaps: gap}},
		{Import: &kv.Import{First: true, Gaps: gap, Newest: 99}},
		{Import: &kv.Import{First: true, Gaps: gap, Newest: 100, Compacted: 50}},
	} {
		if _, err := w.do(q); err == nil || err.Kind != kv.Invalid {
			t.Errorf("%+v, %+v: %v", q.Jump, q.Import, err)
		}
	}
}

func TestReceiptsSurviveJumps(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1")))
	write := func(slot uint16, value string) (*kv.RevisionedRequest, *kv.RevisionedRequest) {
		o := put("a", value)
		o.Put.Previous = true // so the response is rebuilt from the history
		sent := then(o)
		sent.ID = kv.WriteID{Node: 1, Slot: slot, Seq: 1, Term: w.term}
		w.ok(sent)
		return sent, &kv.RevisionedRequest{Receipt: &kv.ReceiptQuery{ID: sent.ID, Write: then(o)}}
	}
	_, before := write(0, "2")
	w.ok(jumpTo(100))
	sent, after := write(1, "3")
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 101}})
	w.depose(0)
	w.lead()
	if a := w.ok(before); a.Revision != 3 || text(a.Results[0].Rows) != "a=1@2/2#1 " {
		t.Errorf("the write before the jump: %+v", a)
	}
	if a := w.ok(after); a.Revision != 101 || text(a.Results[0].Rows) != "a=2@2/3#2 " {
		t.Errorf("the write after the jump: %+v", a)
	}

	// kvd recover compacts at its jump, whatever is pinned.
	w.depose(0)
	state, b := *w.machine.State(), w.engine.NewBatch()
	w.must(Jump(b, &state, 5000))
	w.must(b.SetReplicaState(testPartition, &state))
	w.must(b.Commit())
	w.machine, w.p = machine.New(&state), New(testPartition, Options{}, w)
	w.lead()
	if _, err := w.do(after); err == nil || err.Kind != kv.Expired {
		t.Errorf("after a recovery its outcome must be unknown, not denied: %v", err)
	}
	if _, err := w.do(sent); err == nil {
		t.Error("a late copy of the write is executed after a recovery")
	}
	sent.ID = kv.WriteID{Node: 1, Slot: 1, Seq: 2, Term: w.term}
	w.ok(sent)
	after.Receipt.ID = sent.ID
	if a := w.ok(after); a.Revision != 5001 || text(a.Results[0].Rows) != "a=3@2/101#3 " {
		t.Errorf("the first write after a recovery: %+v", a)
	}
}
