package revision

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

func (w *world) expectError(id RequestID, want kv.Kind) {
	w.t.Helper()
	if r := w.answers[id]; r.err == nil || r.err.Kind != want {
		w.t.Errorf("request %d: got %+v, %v; want %v", id, r.answer, r.err, want)
	}
}

func (w *world) expectRows(want string) {
	w.t.Helper()
	if got := text(w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix("")}}).Result.Rows); got != want {
		w.t.Errorf("the keyspace has %q, want %q", got, want)
	}
}

// stall lets all waiting requests expire, while the log and the engine make no progress.
func (w *world) stall() {
	w.now = w.now.Add(w.p.opts.WaitMax + time.Second)
	w.p.Tick()
}

// An expired write is ambiguous if it was proposed. Otherwise it is never executed.
func TestExpiredRequests(t *testing.T) {
	w := newWorld(t, Options{})
	proposed := w.ask(then(put("a", "1")))
	w.read(0)
	grant := w.ask(grantOf(1, time.Hour))
	read := w.ask(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), Revision: 2}})
	queued := w.ask(then(put("b", "1")))
	w.stall()
	w.settle()
	w.expectError(proposed, kv.Ambiguous)
	w.expectError(grant, kv.Ambiguous)
	w.expectError(read, kv.Unavailable)
	w.expectError(queued, kv.Unavailable)
	w.expectRows("a=1@2/2#1 ")
	if n := w.p.lead.sequencer.admitted; n != 0 {
		t.Errorf("%d bytes are still admitted", n)
	}
}

func TestEndedPollsGetNoChanges(t *testing.T) {
	w := newWorld(t, Options{})
	poll := &kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: 1, Wait: time.Second}}
	canceled, expired := w.ask(poll), w.ask(poll)
	w.p.Cancel(canceled)
	w.stall()
	w.ok(then(put("a", "1")))
	if r, ok := w.answers[canceled]; ok {
		t.Errorf("the canceled poll got %+v", r)
	}
	if a := w.answers[expired].answer; a == nil || a.Revision != 1 || len(a.Changes) != 0 {
		t.Errorf("the expired poll got %+v, want an empty page at revision 1", a)
	}
}

func TestFailedRestorationIsRepeated(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1")))
	w.depose(0)
	w.term++
	w.p.Lead(w.term, w.desc, 0, 0)
	task := w.reads[0]
	w.reads = nil
	w.p.ReadDone(task, view.Failed(kv.Errorf(kv.Unavailable, "the read failed")))
	expired := w.ask(then(put("b", "1")))
	w.p.Cancel(w.ask(then(put("c", "1"))))
	w.stall()
	w.expectError(expired, kv.Unavailable)
	w.ok(then(put("a", "2")))
	w.expectRows("a=2@2/3#2 ")
}

func TestOverloadedLeaderExecutesNothing(t *testing.T) {
	for _, opts := range []Options{{RequestsMax: 1}, {CommitBytesMax: 1}} {
		w := newWorld(t, opts)
		w.ask(then(put("a", "1")))
		w.expectError(w.ask(then(put("b", "1"))), kv.Unavailable)
		w.settle()
		w.ok(then(put("c", "1")))
		w.expectRows("a=1@2/2#1 c=1@3/3#1 ")
	}
}

// A replica that is removed while a read waits must not pass for an empty keyspace.
func TestReadsOfARemovedReplicaFail(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1")))
	all := &kv.Range{Keys: prefix("")}
	for _, q := range []*kv.RevisionedRequest{
		{Range: all},
		then(kv.Operation{Range: all}),
		{Changes: &kv.Changes{Keys: all.Keys, After: 1}},
		{Digest: &kv.RevisionDigest{}},
		{State: &kv.StateQuery{}},
	} {
		id := w.ask(q)
		w.reads[0].Partition++ // the engine has no replica of this partition
		w.settle()
		w.expectError(id, kv.Unavailable)
	}
}

func TestCompactionOvertakesHistoryReads(t *testing.T) {
	w := newWorld(t, Options{})
	for _, v := range []string{"1", "2", "3"} {
		w.ok(then(put("a", v)))
	}
	digest := w.ask(&kv.RevisionedRequest{Digest: &kv.RevisionDigest{Revision: 2}})
	changes := w.ask(&kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: 1}})
	late := w.reads
	w.reads = nil
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 4}})
	w.reads = late
	w.settle()
	w.expectError(digest, kv.TooOld)
	w.expectError(changes, kv.TooOld)
}

func TestEndpointsOutliveTheLeader(t *testing.T) {
	w := newWorld(t, Options{})
	want := []kv.Endpoint{{Node: 1, URL: "first"}, {Node: 2, URL: "second"}}
	for _, e := range []kv.Endpoint{{Node: 1, URL: "replaced"}, want[1], want[0]} {
		w.ok(&kv.RevisionedRequest{State: &kv.StateQuery{Announce: &e}})
	}
	for range 2 {
		if got := w.ok(&kv.RevisionedRequest{State: &kv.StateQuery{}}).State.Endpoints; !slices.Equal(got, want) {
			t.Errorf("term %d: got %v, want %v", w.term, got, want)
		}
		w.depose(0)
		w.lead()
	}
}
