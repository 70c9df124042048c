package host

import (
	"testing"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

func TestResponderRespondsOnceBeforeItStops(t *testing.T) {
	l := &loop{requests: requestTable{metrics: &newMetrics().requests}}
	stop := l.responder.start(0, l.requests.metrics)
	var caller countingCaller
	var replies []node.Reply
	for i, s := range asks(2*responderBatchMin, &caller, get(1, kv.Key("k"))) {
		l.requests.add(uint64(i+1), s, nil)
		replies = append(replies, node.Reply{ID: node.RequestID(i + 1), Response: &kv.Response{}})
	}
	l.requests.get(1).answer(&kv.Response{}, nil) // as a reader does
	l.respond(append(replies, replies...))
	if stop(); int(caller.answers.Load()) != len(replies) || l.requests.open != 0 {
		t.Errorf("%d requests got %d responses, and %d are still open", len(replies), caller.answers.Load(), l.requests.open)
	}
}
