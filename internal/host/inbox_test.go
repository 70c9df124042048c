package host

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// countingCaller counts its answers.
type countingCaller struct {
	answers atomic.Int64
	err     atomic.Pointer[kv.Error]
}

func (c *countingCaller) Answer(_ *kv.Response, err *kv.Error) {
	c.answers.Add(1)
	if err != nil {
		c.err.Store(err)
	}
}

func asks(n int, a kv.Caller, req *kv.Request) []*kv.Submission {
	out := make([]*kv.Submission, n)
	for i := range out {
		out[i] = &kv.Submission{Request: req, Caller: a}
	}
	return out
}

func newTestInbox(requestsMax int) *inbox {
	return newInbox(0, &budget{max: requestsMax}, &newMetrics().requests)
}

func TestInboxRefusesWhatItHasNoRoomFor(t *testing.T) {
	b := newTestInbox(10)
	var a countingCaller
	batch := asks(12, &a, get(1, kv.Key("k")))
	b.submit(batch)
	if a.answers.Load() != 2 || a.err.Load().Kind != kv.Unavailable {
		t.Fatalf("%d of 12 requests were refused with %v, the limit is 10", a.answers.Load(), a.err.Load())
	}
	var in inputs
	b.take(&in, nil)
	if len(in.requests) != 10 {
		t.Fatalf("took %d requests", len(in.requests))
	}
	ended := []uint64{in.requests[0].Handle, in.requests[1].Handle}
	in.reset()
	b.take(&in, ended)
	b.submit(asks(3, &a, get(1, kv.Key("k"))))
	if a.answers.Load() != 3 {
		t.Errorf("two ended, three came, %d were refused", a.answers.Load()-2)
	}
}

// TestIDsAreNeverTheNodesOwn: what the node calls its own requests, no id of the host is.
func TestIDsAreNeverTheNodesOwn(t *testing.T) {
	s := requestIDs{budget: &budget{max: slotMask}, loop: uint64(kv.LoopsMax-1) << loopShift, generation: make([]uint32, slotMask+1), free: []uint32{slotMask}}
	s.generation[slotMask] = 1<<32 - 2
	id, ok := s.take(0)
	if want := uint64(kv.LoopsMax-1)<<loopShift | (1<<32-1)<<slotBits | slotMask; !ok || id != want {
		t.Fatalf("the largest id is %x, not %x", id, want)
	}
	if uint64(node.InboundRequest)&id != 0 || uint64(node.InboundRequest) <= (1<<32-1)<<slotBits {
		t.Errorf("the bit %x is part of an id, of which %x is the largest", node.InboundRequest, id)
	}
}

func TestInboxWakesOnce(t *testing.T) {
	b := newTestInbox(1000)
	if !b.trySleep() {
		t.Fatal("an empty inbox has work")
	}
	var a countingCaller
	for range 100 {
		b.submit(asks(1, &a, get(1, kv.Key("k"))))
	}
	if len(b.wake) != 1 {
		t.Errorf("%d wake-ups wait", len(b.wake))
	}
	<-b.wake
	if b.trySleep() {
		t.Error("the loop may sleep though there is work")
	}
	var in inputs
	b.take(&in, nil)
	if !b.trySleep() {
		t.Error("the loop may not sleep though there is none")
	}
}

// TestInboxLosesNothing runs a loop against many submitters: each request is taken exactly once.
func TestInboxLosesNothing(t *testing.T) {
	b := newTestInbox(1 << 16)
	const submitters, each = 4, 2000
	seen := make(chan int)
	go func() {
		var in inputs
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		n := 0
		var ended []uint64
		for {
			closed := b.take(&in, ended)
			ended = ended[:0]
			for _, r := range in.requests {
				n++
				ended = append(ended, r.Handle)
			}
			in.reset()
			if closed {
				seen <- n
				return
			}
			if !b.trySleep() {
				continue
			}
			select {
			case <-b.wake:
			case <-tick.C:
				b.wokenByTimer()
			}
		}
	}()
	var a countingCaller
	var group sync.WaitGroup
	for range submitters {
		group.Go(func() {
			for range each / 10 {
				b.submit(asks(10, &a, get(1, kv.Key("k"))))
			}
		})
	}
	group.Wait()
	b.close()
	if n := <-seen; int64(n)+a.answers.Load() != submitters*each {
		t.Errorf("%d taken, %d refused, %d submitted", n, a.answers.Load(), submitters*each)
	}
}

func TestInboxHoldsReceiversBack(t *testing.T) {
	b := newTestInbox(1)
	b.receive(2, []node.Message{{}}, inboxMessageBytesMax+1)
	done := make(chan bool)
	go func() { done <- b.receive(2, []node.Message{{}}, 1) }()
	for { // until the receiver waits
		b.mu.Lock()
		waiting := b.waiting
		b.mu.Unlock()
		if waiting == 1 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	var in inputs
	b.take(&in, nil)
	if !<-done || len(in.received) != 1 {
		t.Errorf("taken %d", len(in.received))
	}
	b.take(&in, nil)
	b.close()
	if b.receive(2, nil, 1) {
		t.Error("a closed inbox takes messages")
	}
}

func TestCallIsAnsweredOnceByWhoeverIsFirst(t *testing.T) {
	m := newMetrics()
	table := requestTable{metrics: &m.requests}
	var a countingCaller
	c := table.add(1<<slotBits, &kv.Submission{Request: &kv.Request{}, Caller: &a}, nil)
	c.reading = 1
	c.answer(&kv.Response{}, nil) // the reader
	if table.get(1<<slotBits) != c {
		t.Fatal("a request was forgotten while a reader has it")
	}
	c.answer(nil, errStopping) // the loop
	c.reading = 0
	table.end(c)
	if a.answers.Load() != 1 || a.err.Load() != nil || table.open != 0 || len(table.ended) != 1 {
		t.Errorf("%d answers, error %v, %d open, %d ended", a.answers.Load(), a.err.Load(), table.open, len(table.ended))
	}
	again := table.add(2<<slotBits, &kv.Submission{Request: &kv.Request{}, Caller: &a}, nil)
	if table.get(1<<slotBits) != nil || table.get(2<<slotBits) != again {
		t.Error("the slot's earlier request is still found")
	}
	again.answer(nil, errStopping)
	if a.answers.Load() != 2 {
		t.Error("a reused request is not answered")
	}
}

// TestStopLeavesWritesAmbiguous: a write of a revisioned keyspace has no id, and is sent again if it is refused.
func TestStopLeavesWritesAmbiguous(t *testing.T) {
	for want, requests := range map[kv.Kind][]*kv.Request{
		kv.Unavailable: {get(1, kv.Key("k")), {Revisioned: &kv.RevisionedRequest{Range: &kv.Range{}}}},
		kv.Ambiguous: {
			{Commit: &kv.Commit{Writes: []kv.Write{{Key: kv.Key("k")}}}},
			{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{}}},
			{Revisioned: &kv.RevisionedRequest{Compact: &kv.Compact{}}},
			{Revisioned: &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: 1}}},
		},
	} {
		for i, q := range requests {
			var a countingCaller
			l := &loop{requests: requestTable{metrics: &newMetrics().requests}}
			l.requests.add(1<<slotBits, &kv.Submission{Request: q, Caller: &a}, nil)
			if l.endRequests(); a.err.Load().Kind != want {
				t.Errorf("request %d: %v, want %v", i, a.err.Load(), want)
			}
		}
	}
}
