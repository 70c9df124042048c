package node

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A leader confirms another partition's reads only if its lease holds after it has read the engine.
//
// Shows K4.
func TestValidationNeedsTheLease(t *testing.T) { validationNeedsTheLease(t) }

func validationNeedsTheLease(t testing.TB) {
	f := newLeased(t)
	at, n := f.put("v"), f.nodes[f.leader]
	f.run(300 * time.Millisecond)
	for _, takes := range []time.Duration{0, time.Minute} {
		q := &kv.Read{Keys: []kv.Key{f.key}, Unchanged: at, Timestamp: at, Claim: kv.Age{1}}
		n.Receive(f.now, kv.NodeID(f.other+1), Message{RemoteRequest: &RemoteRequest{Number: 1, Request: &kv.Request{Partition: f.p, Read: q}}})
		read := n.Flush(f.now).Reads[0]
		read.Run(f.engines[f.leader])
		f.now = f.now.Add(takes)
		n.ReadDone(f.now, []*Read{read})
		confirmed := slices.ContainsFunc(n.Flush(f.now).Sends, func(s Send) bool {
			return s.Message.RemoteResponse != nil && s.Message.RemoteResponse.Err == nil
		})
		if confirmed != (takes == 0) {
			t.Errorf("after a read of %v, the leader has confirmed it: %t", takes, confirmed)
		}
	}
}
