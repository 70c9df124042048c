package replication

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// lose tells each node to which peers its packets are lost. The messages of the test still arrive.
func (w *world) lose(links ...[2]kv.NodeID) {
	for _, m := range w.nodes {
		var to []kv.NodeID
		for _, l := range links {
			if l[0] == m.id {
				to = append(to, l[1])
			}
		}
		m.set.LossyLinks(to)
	}
}

// ledWorld returns three nodes with an idle partition, its leader and the two others.
func ledWorld(t testing.TB) (w *world, leader *machine, a, b kv.NodeID) {
	w = newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	leader = w.leader(1)
	return w, leader, leader.id%3 + 1, (leader.id+1)%3 + 1
}

// TestLossyLeaderYieldsOnlyToASoundQuorum shows L135.
func TestLossyLeaderYieldsOnlyToASoundQuorum(t *testing.T) { lossyLeaderYieldsOnlyToASoundQuorum(t) }

func lossyLeaderYieldsOnlyToASoundQuorum(t testing.TB) {
	_, first, a, b := ledWorld(t)
	k := first.id
	for _, c := range []struct {
		name   string
		links  [][2]kv.NodeID
		before func(*world)
		yields bool
	}{
		{"outgoing loss", [][2]kv.NodeID{{k, a}, {k, b}}, nil, true},
		{"incoming loss", [][2]kv.NodeID{{a, k}, {b, k}}, nil, true},
		{"one lossy link", [][2]kv.NodeID{{k, a}, {a, k}}, nil, false},
		{"a lossy follower", [][2]kv.NodeID{{a, k}, {a, b}}, nil, false},
		{"a lossy network", [][2]kv.NodeID{{k, a}, {k, b}, {a, b}}, func(w *world) { w.lose([2]kv.NodeID{a, b}) }, false},
		{"a dead follower", [][2]kv.NodeID{{k, a}, {k, b}}, func(w *world) { w.isolate(b, true) }, false},
	} {
		w, old, _, _ := ledWorld(t)
		term := old.set.Group(1).Term()
		if c.before != nil {
			c.before(w)
			w.run(heardFor + time.Second)
		}
		for i := range c.links { // nodes find their links lossy one after another
			w.lose(c.links[len(c.links)-1-i:]...)
			w.run(time.Second)
		}
		w.run(3 * time.Second)
		now := w.leader(1)
		if changed := now.set.Group(1).Term() != term; changed != c.yields || (now != old) != c.yields {
			t.Errorf("%s: node %d led in term %d, and node %d leads in term %d", c.name, k, term, now.id, now.set.Group(1).Term())
		}
	}
}

// TestLossyNodeIsRefusedUntilItRecovers shows L135.
func TestLossyNodeIsRefusedUntilItRecovers(t *testing.T) {
	w, old, a, b := ledWorld(t)
	w.lose([2]kv.NodeID{old.id, a}, [2]kv.NodeID{old.id, b})
	w.run(2 * restMin)
	if err := w.leader(1).set.Group(1).Transfer(kv.ReplicaID(old.id)); err == nil || !old.set.Health().Resting {
		t.Fatalf("the transfer to the lossy node returns %v, and its report is %+v", err, old.set.Health())
	}
	w.lose()
	w.run(restMin + time.Second)
	if err := w.leader(1).set.Group(1).Transfer(kv.ReplicaID(old.id)); err != nil || old.set.Health().Resting {
		t.Errorf("the transfer to the recovered node returns %v, and its report is %+v", err, old.set.Health())
	}
}

// TestLossyNodeCampaignsLast shows L135. The node leaves the election to the others, unless they cannot
// win it.
func TestLossyNodeCampaignsLast(t *testing.T) { lossyNodeCampaignsLast(t) }

func lossyNodeCampaignsLast(t testing.TB) {
	for _, othersCan := range []bool{true, false} {
		_, first, a, b := ledWorld(t) // this node wins if nothing is lost
		w := newWorld(t, 3)
		w.lose([2]kv.NodeID{first.id, a}, [2]kv.NodeID{first.id, b})
		w.run(time.Second)
		w.drop = func(_ kv.NodeID, m *raftpb.Message) bool {
			return !othersCan && m.GetType() == raftpb.MsgPreVote && m.GetFrom() != uint64(first.id)
		}
		w.open(1, 3)
		w.run(heardFor)
		if won := len(w.nodes[first.id-1].set.Elections()) > 0; won == othersCan {
			t.Errorf("the lossy node has won: %v; the others could: %v", won, othersCan)
		}
	}
}

func TestInquiriesAvoidALossyLink(t *testing.T) {
	lossy := exchange{peer: &pair{node: 1, lossy: true}, due: true}
	sound := exchange{peer: &pair{node: 2}}
	sound.peer.trip.Add(0, 50*time.Millisecond)
	if sound.compare(&lossy) >= 0 || lossy.compare(&sound) <= 0 {
		t.Error("a round prefers a lossy link to a longer one")
	}
}
