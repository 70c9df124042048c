package node

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestDeferredMessagesGoAlong checks that deferred messages are sent in order with the next message
// to their node, at a tick, or when there are too many.
func TestDeferredMessagesGoAlong(t *testing.T) {
	a, _ := newRequester(t, 3)
	n := a.node
	me := n.loop.id.Node
	other, third := me%3+1, (me+1)%3+1
	n.loop.out.Sends, n.loop.deferred.Items = nil, nil
	done := func(number uint64) Message { return Message{RemoteResponse: &RemoteResponse{Number: number}} }
	sent := func(want ...uint64) {
		t.Helper()
		var got []uint64
		for _, s := range n.loop.out.Sends {
			if s.Message.RemoteResponse != nil {
				got = append(got, s.Message.RemoteResponse.Number)
			}
		}
		if len(got) != len(want) {
			t.Fatalf("sent %v, want %v", got, want)
		}
		for i := range want {
			if got[i] != want[i] {
				t.Fatalf("sent %v, want %v", got, want)
			}
		}
		n.loop.out.Sends = nil
	}
	n.loop.sendDeferred(other, done(1))
	n.loop.sendDeferred(third, done(2))
	n.loop.sendDeferred(other, done(3))
	n.loop.releaseSends()
	sent()
	n.loop.send(other, done(4))
	n.loop.releaseSends()
	sent(4, 1, 3)
	n.loop.releaseAllSends()
	sent(2)
	n.loop.sendDeferred(me, done(5)) // a message to this node itself
	sent(5)
	for i := range deferredSendsMax {
		n.loop.sendDeferred(third, done(uint64(i)))
	}
	if len(n.loop.out.Sends) != deferredSendsMax || len(n.loop.deferred.Items) != 0 {
		t.Errorf("%d sent, %d wait", len(n.loop.out.Sends), len(n.loop.deferred.Items))
	}
	// The response to a Resolve is deferred, but an error is not.
	n.loop.out.Sends = nil
	n.remote.inbound.respond(inboundRequest{node: other, number: 6, deferred: true}, &kv.Response{}, nil)
	sent()
	n.remote.inbound.respond(inboundRequest{node: other, number: 7, deferred: true}, nil, kv.Errorf(kv.NotLeader, "no"))
	sent(7)
}

// TestResolvesAreDeferred checks that a Resolve is deferred while other requests to its node are in
// flight, and is otherwise sent immediately.
func TestResolvesAreDeferred(t *testing.T) {
	a, _ := newRequester(t, 3)
	n := a.node
	from := n.loop.replicas[a.from]
	other := n.loop.id.Node%3 + 1
	resolve := func() int {
		n.loop.out.Sends = nil
		n.remote.outbound.begin(&outboundRequest{rep: from, term: from.term, at: n.loop.now, req: &kv.Request{Partition: 99, Resolve: &kv.Resolve{ID: txid(7), Commit: 9}}})
		return len(n.loop.out.Sends)
	}
	n.remote.outbound.leaders[99] = other
	for range deferFrom {
		if resolve() != 1 || len(n.remote.outbound.awaited) != 0 {
			t.Fatalf("no request in flight is awaited (%v), but a Resolve was deferred", n.remote.outbound.awaited)
		}
	}
	for i := range deferFrom {
		q := outcomeOf(uint64(i))
		q.Partition = 99
		n.remote.outbound.begin(&outboundRequest{rep: from, term: from.term, at: n.loop.now, req: q})
	}
	if resolve() != 0 || len(n.loop.deferred.Items) != 1 {
		t.Errorf("%v requests are waited for, yet a Resolve goes by itself", n.remote.outbound.awaited)
	}
	n.loop.out.Sends = nil
	abort := &kv.Request{Partition: 99, Resolve: &kv.Resolve{ID: txid(8)}}
	if n.remote.outbound.begin(&outboundRequest{rep: from, term: from.term, at: n.loop.now, req: abort}); len(n.loop.out.Sends) != 1 {
		t.Error("an abort is not sent at once")
	}
	n.remote.outbound.leaders[99] = other%3 + 1
	if resolve() != 1 {
		t.Errorf("%v requests are waited for, none at node %d, and its Resolve does not go at once", n.remote.outbound.awaited, other%3+1)
	}
	n.loop.out.Sends = nil
	n.loop.send(other, Message{RemoteResponse: &RemoteResponse{Number: 1}})
	if n.loop.releaseSends(); len(n.loop.out.Sends) != 2 || n.loop.out.Sends[1].Message.RemoteRequest.Request.Resolve == nil {
		t.Errorf("it does not go with the next message: %+v", n.loop.out.Sends)
	}
	n.remote.outbound.peerLost(other%3 + 1)
	if n.remote.outbound.peerLost(other); len(n.remote.outbound.awaited) != 0 || len(n.remote.outbound.byNumber) != 0 {
		t.Errorf("%v requests are awaited and %d are in flight after all have failed", n.remote.outbound.awaited, len(n.remote.outbound.byNumber))
	}
}
