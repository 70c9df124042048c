package revision

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// commitAll commits all that was asked for. The engine has applied nothing of it.
func (w *world) commitAll() {
	for w.take(); len(w.reads)+len(w.inflight) > 0; w.take() {
		for len(w.reads) > 0 {
			w.read(0)
		}
		if len(w.inflight) > 0 {
			w.commit()
		}
	}
}

// TestChangesGoOn: who has seen a change that is committed, but not applied yet, is not sent back before it.
func TestChangesGoOn(t *testing.T) {
	w := newWorld(t, Options{})
	w.ask(then(put("a", "1")))
	w.ask(then(put("b", "1")))
	w.commitAll()
	id := w.ask(&kv.RevisionedRequest{Changes: &kv.Changes{Keys: one("a"), After: 2}})
	w.settle()
	if a := w.answers[id].answer; a.Revision != 3 || len(a.Changes) > 0 {
		t.Errorf("after revision 2 of 3 there are the changes %+v, complete up to %d", a.Changes, a.Revision)
	}
}

// TestPreviousIsWhatWasThere: of a deletion of many keys the leader knows no values, so it reads them for those who follow; by then
// the engine must show the revision before.
func TestPreviousIsWhatWasThere(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1")))
	changes := &kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: 2, Previous: true, Wait: time.Second}}
	id := w.ask(changes)
	w.ask(then(put("a", "2")))
	w.ask(then(kv.Operation{Delete: &kv.RevisionDelete{Keys: prefix("")}}))
	w.commitAll()
	if r, ok := w.answers[id]; ok && len(r.answer.Changes) == 1 { // the first change came alone
		changes.Changes.After = r.answer.Revision
		id = w.ask(changes)
	}
	w.settle()
	all := w.answers[id].answer.Changes
	if c := all[len(all)-1]; !c.Deleted || c.Previous == nil || string(c.Previous.Value) != "2" {
		t.Errorf("a deletion: %+v, before there was %+v", c, c.Previous)
	}
}

// TestCompactionOvertakesNobody: who follows changes hears of those that were compacted before the next question came; who begins there does not.
func TestCompactionOvertakesNobody(t *testing.T) {
	w := newWorld(t, Options{})
	follow := func(after kv.Revision) *kv.RevisionedRequest {
		return &kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: after, Wait: time.Second}}
	}
	id := w.ask(follow(1))
	w.ok(then(put("a", "1")))
	seen := w.answers[id].answer.Revision
	for range 4 {
		w.ok(then(put("a", "2")))
	}
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 6}})
	if a, err := w.do(follow(seen)); err != nil || len(a.Changes) != 4 || a.Compacted != 6 {
		t.Errorf("who has seen revision %d is told %+v, %v", seen, a, err)
	}
	if _, err := w.do(&kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: seen}}); err == nil || err.Kind != kv.TooOld {
		t.Errorf("who begins after revision %d: %v", seen, err)
	}
	if _, err := w.do(follow(0)); err == nil || err.Kind != kv.TooOld {
		t.Errorf("who waits for what is not in memory any more: %v", err)
	}
}

// TestPreviousOfLongValues: a transaction that overwrites a long value does not read it. Who asks for it afterwards gets it all the same.
func TestPreviousOfLongValues(t *testing.T) {
	w := newWorld(t, Options{})
	long := strings.Repeat("long ", 2000)
	w.ok(then(put("a", long)))
	w.ok(&kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: 2}}) // from now on changes are kept in memory
	w.ok(then(put("a", "short")))
	w.ok(then(put("a", long+"2")))
	for _, more := range []string{"", "after a question for what was there"} {
		a := w.ok(&kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: 2, Previous: true}})
		if len(a.Changes) < 2 || a.Changes[0].Previous == nil || string(a.Changes[0].Previous.Value) != long || a.Changes[0].Previous.Version != 1 {
			t.Errorf("%s before %+v there was %+v", more, a.Changes[0], a.Changes[0].Previous)
		}
		w.ok(then(put("a", "3")))
	}
}

// TestCompactionIsToldOnceItIsCommitted: before that it may be lost with its leader, and whoever had heard of it would read all again.
func TestCompactionIsToldOnceItIsCommitted(t *testing.T) {
	w := newWorld(t, Options{})
	for _, v := range []string{"1", "2", "3"} {
		w.ok(then(put("a", v)))
	}
	reads := map[string]*kv.RevisionedRequest{
		"a range":            {Range: &kv.Range{Keys: prefix(""), Revision: 2}},
		"a transaction":      then(kv.Operation{Range: &kv.Range{Keys: prefix(""), Revision: 2}}),
		"one that may write": then(kv.Operation{Range: &kv.Range{Keys: prefix(""), Revision: 2}}, kv.Operation{Delete: &kv.RevisionDelete{Keys: one("x")}}),
		"changes":            {Changes: &kv.Changes{Keys: prefix(""), After: 1}},
	}
	compact := &kv.RevisionedRequest{Compact: &kv.Compact{Revision: 4}}
	lost := w.ask(compact)
	ids := map[string]RequestID{}
	for name, q := range reads {
		ids[name] = w.ask(q)
	}
	for len(w.reads) > 0 {
		w.read(0)
	}
	for name, id := range ids {
		if r, ok := w.answers[id]; ok && (r.err != nil || r.answer.Compacted != 0) {
			t.Errorf("%s heard of a compaction that may be lost: %+v", name, r)
		}
	}
	if again := w.ask(compact); len(w.answers) > 0 && w.answers[again].err != nil {
		t.Errorf("a second compaction to the same revision is refused before the first one is sure: %v", w.answers[again].err)
	}
	w.depose(0)
	if r := w.answers[lost]; kv.KindOf(asError(r.err)) != kv.Ambiguous && kv.KindOf(asError(r.err)) != kv.NotLeader {
		t.Errorf("the compaction that was lost: %+v", r)
	}
	w.lead()
	for name, q := range reads {
		if _, err := w.do(q); err != nil {
			t.Errorf("%s after the compaction was lost: %v", name, err)
		}
	}
	w.ok(compact)
	for name, q := range reads {
		if _, err := w.do(q); kv.KindOf(asError(err)) != kv.TooOld {
			t.Errorf("%s after a compaction: %v", name, err)
		}
	}
}
