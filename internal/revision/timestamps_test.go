package revision

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/machine"
)

func putOne(name string) *kv.RevisionedRequest {
	return &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: &kv.RevisionPut{Key: key(name)}}}}}
}

func TestPauseHoldsWritesBack(t *testing.T) {
	w := newWorld(t, Options{})
	pause, resume := &kv.RevisionedRequest{State: &kv.StateQuery{Pause: true}}, &kv.RevisionedRequest{State: &kv.StateQuery{Resume: true}}
	w.ask(putOne("on its way"))
	w.read(0)
	if a := w.ok(pause); a.Revision != 2 {
		t.Fatalf("paused at revision %d, want 2", a.Revision)
	}
	held := w.ask(putOne("held"))
	w.settle()
	if a := w.ok(resume); a.Revision != 2 || w.answers[held].answer.Revision != 3 {
		t.Fatalf("resumed at revision %d, then %+v", a.Revision, w.answers[held])
	}

	w.ok(pause)
	held = w.ask(putOne("held by somebody who never resumes"))
	for range 5 {
		w.ok(pause)
		w.pass(kv.PauseMax / 5)
	}
	if w.answers[held].answer == nil {
		t.Fatal("the pause has no end")
	}
}

func TestChangesBeforeATimestamp(t *testing.T) {
	w := newWorld(t, Options{})
	w.observed = 100
	w.ok(putOne("2"))
	w.observed = 200
	w.ok(&kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: key("2")}}}}}})
	w.depose(0)
	w.machine, w.observed = machine.New(w.machine.State()), 150 // after a restart, with a leader that knows less
	w.lead()
	w.ok(putOne("4"))
	w.observed = 300
	w.ok(putOne("5"))
	for _, c := range []struct {
		before      kv.Timestamp
		after, want kv.Revision
	}{{100, 1, 1}, {101, 1, 2}, {200, 1, 2}, {200, 3, 3}, {201, 1, 4}, {301, 1, 5}} {
		a := w.ok(&kv.RevisionedRequest{Changes: &kv.Changes{Keys: kv.Keys{Key: key(""), End: key("z")}, After: c.after, Before: c.before}})
		if a.Revision != c.want || len(a.Changes) != int(c.want-c.after) {
			t.Errorf("%+v: %d changes, up to revision %d", c, len(a.Changes), a.Revision)
		}
	}
}

func TestWritesAwaitTheFirstTimestamp(t *testing.T) {
	for heard, wait := range map[kv.Timestamp]time.Duration{100: time.Millisecond, 0: awaitTimeMax} {
		w := newWorld(t, Options{AwaitTime: true})
		w.observed = 0
		held := w.ask(putOne("first"))
		if w.settle(); w.answers[held].answer != nil {
			t.Fatal("a write was decided without a timestamp")
		}
		w.observed = heard
		w.pass(wait)
		if w.settle(); w.answers[held].answer == nil {
			t.Fatalf("the write still waits after %v, with the timestamp %d", wait, heard)
		}
	}
}

// A revision that is too large for a bounded response is still subject to Before.
func TestBoundedChangesBeforeATimestamp(t *testing.T) {
	w := newWorld(t, Options{})
	w.observed = 100
	w.ok(putOne("2"))
	w.observed = 200
	w.ok(&kv.RevisionedRequest{Transaction: &kv.Transaction{Then: append(putOne("3").Transaction.Then, putOne("4").Transaction.Then...)}})
	for _, c := range []struct {
		before      kv.Timestamp
		after, want kv.Revision
	}{{100, 1, 1}, {101, 1, 2}, {201, 1, 2}, {200, 2, 2}, {201, 2, 3}} {
		q := &kv.Changes{Keys: kv.Keys{Key: key(""), End: key("z")}, After: c.after, Before: c.before, Bounded: true, Bytes: 1}
		a := w.ok(&kv.RevisionedRequest{Changes: q})
		if a.Revision != c.want || (a.Omitted != nil) != (c.want == 3) || (len(a.Changes) == 1) != (c.after == 1 && c.want == 2) {
			t.Errorf("%+v: %d changes, up to revision %d, which omits %v", c, len(a.Changes), a.Revision, a.Omitted)
		}
	}
}
