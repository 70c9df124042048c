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

func TestRecheckNeedsAMajority(t *testing.T) { recheckNeedsAMajority(t) }

// recheckNeedsAMajority checks that a leader that may have a successor confirms no reads, although a
// recheck logs no locks (rule C9).
func recheckNeedsAMajority(t testing.TB) {
	f := newFollowed(t)
	n := f.nodes[f.leader]
	f.nextID++
	id, a := f.nextID, kv.Attempt{ID: txid(900), AsOf: n.Observed(), Partition: f.anchor, Anchor: f.anchorKey}
	q := &kv.Prepare{Attempt: a, Start: n.Observed(), Reads: []kv.ReadMark{{Key: f.key}}}
	n.Request(f.now, id, &kv.Request{Partition: f.p, Prepare: q}, nil)
	f.alone(f.leader, 50*time.Millisecond)
	if r, ok := f.replies[id]; ok {
		t.Fatalf("a leader without followers has responded %+v", r)
	}
	f.run(time.Second)
	if r, ok := f.replies[id]; !ok || r.Err != nil {
		t.Fatalf("with its followers, the leader has responded: %v, with the error %v", ok, r.Err)
	}
}
