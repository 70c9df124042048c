package partition

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

func preparePut(id int, k, v string) *kv.Request {
	return &kv.Request{Prepare: &kv.Prepare{
		Attempt: kv.Attempt{ID: testID(id), Term: 1, AsOf: 1, Partition: testPartition + 1, Anchor: kv.Key("a")},
		Writes:  put(id, k, v).Writes,
	}}
}

func (w *world) expect(want string) {
	w.t.Helper()
	if got := w.flush(); got != want+"\n" {
		w.t.Fatalf("the effects are %q, want %q", got, want)
	}
}

// A leader that has failed to load its locks serves nothing until a later attempt succeeds.
func TestFailedRestorationIsRepeated(t *testing.T) {
	w := ledWorld(t, Options{})
	w.ask(preparePut(1, "k", "v"))
	w.depose(0)
	w.slowly, w.observed = true, 20
	w.lead(3)
	w.flush()
	w.finish(w.takeRead(0), view.Failed(kv.Errorf(kv.Unavailable, "the read failed")))
	w.p.Request(1, &kv.Request{Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}})
	w.expect("-")

	w.now = w.now.Add(time.Second)
	w.p.Tick()
	w.expect("read read what is locked")
	w.quiesce()
	var got string
	w.onReply = func(_ RequestID, r *kv.Response, e *kv.Error) { got = answer(r, e) }
	for _, c := range w.calls {
		w.p.Answered(c.token, &kv.Response{Outcome: kv.OutcomeCommitted, Timestamp: 12}, nil)
	}
	w.quiesce()
	if want := "k=v@12 at 12"; got != want {
		t.Errorf("the read returned %q, want %q", got, want)
	}
}

// A leader that has not applied a split cannot say that a commit from before it failed (rule X9).
func TestOutcomeNeedsTheClientsGeneration(t *testing.T) {
	w := ledWorld(t, Options{})
	q := put(1, "k", "v")
	q.Term = 0
	for generation, want := range map[kv.Generation]kv.Kind{1: kv.StaleTerm, 2: kv.NotLeader} {
		if _, err := w.ask(&kv.Request{Generation: generation, Commit: q}); err == nil || err.Kind != want {
			t.Errorf("generation %d: got %v, want %v", generation, err, want)
		}
	}
}

func TestPreparedBytesAreBounded(t *testing.T) {
	w := ledWorld(t, Options{CommitBytesMax: 100})
	w.p.Request(1, preparePut(1, "k", string(make([]byte, 200))))
	w.expect("propose")
	w.p.Request(2, preparePut(2, "l", "v"))
	w.expect("r2: unavailable")
	w.quiesce()
	if _, err := w.ask(preparePut(2, "l", "v")); err != nil {
		t.Errorf("after the first Prepare was applied: %v", err)
	}
}

func TestIncompleteRequestsAreInvalid(t *testing.T) {
	w := ledWorld(t, Options{})
	for _, req := range []*kv.Request{
		{},
		{Resolve: &kv.Resolve{Commit: 3}},
		{Stage: &kv.Stage{Commit: 3, Term: 2}},
		{Stage: &kv.Stage{ID: testID(1), Term: 2}},
		{Stage: &kv.Stage{ID: testID(1), Commit: 3}},
	} {
		if _, err := w.ask(req); err == nil || err.Kind != kv.Invalid {
			t.Errorf("%+v: got %v, want an Invalid error", req, err)
		}
	}
}
