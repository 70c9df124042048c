package host

import (
	"slices"
	"sync"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// Every request gets one response, whether it starts, is canceled, or still waits when the node stops.
func TestAdmitterAnswersEachRequestOnce(t *testing.T) {
	metrics, ended := &newMetrics().requests, make(chan struct{})
	started := make(chan *kv.Submission, 1<<16)
	a := newAdmitter(1<<16, &loopLoad{}, metrics, func(batch []*kv.Submission) {
		for _, s := range batch {
			started <- s
		}
	})
	var running sync.WaitGroup
	running.Go(func() { a.run(ended) })

	callers := make([]countingCaller, 20_000)
	all := make([]*kv.Submission, len(callers))
	for i := range all {
		all[i] = &kv.Submission{Request: get(2, kv.Key("k")), Caller: &callers[i], Timeout: kv.OutcomeHorizon}
		a.submit([]*kv.Submission{all[i]})
	}
	window := len(started)
	if window == 0 || window > len(all)/2 {
		t.Fatalf("%d of %d requests have started", window, len(all))
	}
	renewal := &kv.Request{Partition: 2, Revisioned: &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{1}}}}
	a.submit(asks(1, &countingCaller{}, renewal))
	if len(started) != window+1 {
		t.Error("a lease renewal waits behind new work")
	}
	if a.cancel(all[0]) || !a.cancel(all[len(all)-1]) {
		t.Error("only a waiting request can be canceled here")
	}
	for range window + 100 { // the last of these start only because others have ended
		metrics.answer(<-started, &kv.Response{}, nil)
	}
	close(ended)
	running.Wait()
	for len(started) > 0 {
		metrics.answer(<-started, &kv.Response{}, nil)
	}
	for i := range callers {
		if n := callers[i].answers.Load(); n != 1 {
			t.Fatalf("request %d has %d responses", i, n)
		}
	}
}

// A request is in neither the admitter nor the inbox while it passes from one to the other.
func TestCancelBeforeTheInboxIsNotLost(t *testing.T) {
	b, batch := newTestInbox(1), asks(1, &countingCaller{}, get(2, kv.Key("k")))
	loops{{inbox: b}}.cancelSubmission(batch[0])
	b.submit(batch)
	if !slices.Contains(b.in.cancels, b.in.requests[0].id) {
		t.Errorf("the cancellations are %v", b.in.cancels)
	}
}
