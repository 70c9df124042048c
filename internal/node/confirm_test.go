package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// countConfirmations counts the messages that could confirm a leader, and drops them if lose is set.
func (f *followed) countConfirmations(lose bool) *int {
	n := new(int)
	f.lose = func(m *Message) bool {
		confirms := m.Inquiry != nil || m.Raft != nil && len(m.Raft.Message.GetContext()) > 0
		if confirms {
			*n++
		}
		return confirms && lose
	}
	return n
}

// atOnce submits a read at the leader, and returns its reply if that needs no message.
func (f *followed) atOnce(q kv.Read) (Reply, bool) {
	f.nextID++
	q.Keys = []kv.Key{f.key}
	f.nodes[f.leader].Request(f.now, f.nextID, &kv.Request{Partition: f.p, Read: &q}, nil)
	f.turn(f.leader)
	r, ok := f.replies[f.nextID]
	return r, ok
}

// TestReadsOfThePresentAreConfirmed checks that a valid lease does not suffice by default, and that one
// inquiry serves all reads of an iteration.
//
// Shows D5.
func TestReadsOfThePresentAreConfirmed(t *testing.T) {
	f := newFollowed(t)
	f.put("v")
	f.run(time.Second)
	for f.nodes[f.leader].closed.sender.requesting || f.nodes[f.leader].closed.sender.t != 0 {
		f.run(10 * time.Millisecond)
	}
	inquiries, first := f.countConfirmations(false), f.nextID+1
	for range 10 {
		f.nextID++
		f.nodes[f.leader].Request(f.now, f.nextID, &kv.Request{Partition: f.p, Read: &kv.Read{Keys: []kv.Key{f.key}}}, nil)
	}
	f.turn(f.leader)
	for id := first; id <= f.nextID; id++ {
		if r, ok := f.replies[id]; ok {
			t.Fatalf("got %+v %v without a confirmation", r.Response, r.Err)
		}
	}
	for f.deliver() {
	}
	for id := first; id <= f.nextID; id++ {
		if f.replies[id].Response == nil {
			t.Fatalf("read %d got %+v", id, f.replies[id])
		}
		f.want(f.replies[id], "v")
	}
	if *inquiries != 1 {
		t.Errorf("ten reads took %d inquiries, want 1", *inquiries)
	}
}

// TestSnapshotsAreConfirmedOnce checks that a leader serves reads at once up to the timestamp that
// it had observed at its last confirmation, and no later ones (L124).
func TestSnapshotsAreConfirmedOnce(t *testing.T) {
	f := newFollowed(t)
	at := f.put("v")
	f.want(f.get(f.leader, kv.Read{}), "v")
	f.countConfirmations(true)
	for _, q := range []kv.Read{{Timestamp: at}, {Newest: true, Until: at}} {
		r, ok := f.atOnce(q)
		if !ok {
			t.Fatalf("%+v waits for another confirmation", q)
		}
		f.want(r, "v")
	}
	n := f.nodes[f.leader]
	later := n.loop.replicas[f.p].group.Confirmed().Observed + 1
	n.Observe(f.now, later)
	for _, q := range []kv.Read{{Timestamp: later}, {Newest: true, Until: later}, {Newest: true}} {
		if r, ok := f.atOnce(q); ok {
			t.Errorf("%+v got %+v %v without a confirmation", q, r.Response, r.Err)
		}
	}
}

// TestClosingNeedsAConfirmation checks that followers get no new closed timestamp while their leader
// is not confirmed, although its lease is valid.
//
// Shows G1, G3.
func TestClosingNeedsAConfirmation(t *testing.T) {
	f := newFollowed(t)
	f.put("v")
	f.lose = func(m *Message) bool { return m.Inquiry != nil }
	f.run(2 * time.Second)
	at := f.nodes[f.leader].Observed()
	f.run(2 * time.Second)
	f.wantLeader(f.at(f.other, at))
	f.lose = nil
	f.run(2 * time.Second)
	f.want(f.at(f.other, at), "v")
}

// TestAdminRequestsAreConfirmed checks that a replaced leader of the core could not deny a keyspace, or
// hand out a revoked grant.
func TestAdminRequestsAreConfirmed(t *testing.T) {
	f := newFollowed(t)
	core, _ := f.leads(kv.SystemPartition)
	n := f.nodes[core]
	f.countConfirmations(true)
	for id := RequestID(900); id <= 901; id++ {
		n.Admin(f.now, id, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: "missing"}})
	}
	f.run(100 * time.Millisecond)
	if r, ok := f.admin[900]; ok {
		t.Fatalf("got %+v %v without a confirmation", r.Response, r.Err)
	}
	n.Cancel(f.now, 901, 0)
	f.lose = nil
	f.run(300 * time.Millisecond)
	if r := f.admin[900]; r.Err == nil || r.Err.Kind != kv.NotFound {
		t.Errorf("got %+v %v, want that the keyspace does not exist", r.Response, r.Err)
	}
	if r, ok := f.admin[901]; ok {
		t.Errorf("a canceled request got %+v %v", r.Response, r.Err)
	}
}
