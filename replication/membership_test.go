package replication

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// withLearner returns a world of four nodes. Three have voters of partition 1, and node 4 has an
// up-to-date learner.
func withLearner(t testing.TB) (*world, *machine) {
	w := newWorld(t, 4)
	w.open(1, 3)
	w.run(3 * time.Second)
	w.propose(1, "a")
	w.run(100 * time.Millisecond)
	lead := w.leader(1)
	g := lead.set.Group(1)
	next := g.Descriptor().Clone()
	next.Replicas = append(next.Replicas, kv.Replica{ID: 4, Node: 4, Role: kv.RoleLearner})
	next.Generation, next.NextReplica = 2, 5
	lead.changes(AddLearner(4, next))
	w.run(200 * time.Millisecond)
	if d := g.Descriptor(); d.Generation != 2 || d.NodeOf(4) != 4 || d.Replicas[3].Role != kv.RoleLearner {
		t.Fatalf("descriptor after the learner: %+v", d)
	}
	w.nodes[3].open(next, 4, raftpb.EnsureConfState(&raftpb.ConfState{Voters: []uint64{1, 2, 3}}), 1) // as if it had the first state
	w.run(time.Second)
	return w, lead
}

// changes proposes a change of the configuration.
func (m *machine) changes(cc *raftpb.ConfChangeV2) {
	m.w.t.Helper()
	if err := m.set.Group(1).ProposeConf(cc); err != nil {
		m.w.t.Fatal(err)
	}
	m.turn()
}

// next returns the current descriptor with the next generation.
func (m *machine) next() *kv.Descriptor {
	d := m.set.Group(1).Descriptor().Clone()
	d.Generation++
	return d
}

// TestReplaceReplica checks that one joint change promotes a learner and demotes a voter, and that
// a separate change removes the former voter.
func TestReplaceReplica(t *testing.T) {
	w, lead := withLearner(t)
	g, remove := lead.set.Group(1), lead.id%3+1
	lead.changes(Swap(4, kv.ReplicaID(remove), lead.next()))
	w.run(time.Second)
	d := g.Descriptor()
	if old, ok := d.ReplicaOn(remove); len(d.Replicas) != 4 || !ok || old.Role != kv.RoleLearner || d.Generation != 4 || g.joint() {
		t.Fatalf("descriptor after the swap: %+v, joint %v", d, g.joint())
	}
	lead.changes(Remove(kv.ReplicaID(remove), lead.next()))
	w.run(time.Second)
	if d := g.Descriptor(); len(d.Replicas) != 3 || d.NodeOf(kv.ReplicaID(remove)) != 0 || d.Generation != 5 {
		t.Fatalf("descriptor after the removal: %+v", d)
	}
	w.propose(1, "b")
	w.run(200 * time.Millisecond)
	if got := w.nodes[3].applied[1]; len(got) != 2 {
		t.Errorf("the new voter applied %q", got)
	}
}

// TestLeaderLostWhileReplacing disconnects one voter while the leader replaces another. The voter
// then returns, and the leader is lost. The new voter has the longest log but does not know of its
// promotion, and the replica that knows has a shorter log. They must still elect a leader.
func TestLeaderLostWhileReplacing(t *testing.T) {
	w, lead := withLearner(t)
	away, old := lead.id%3+1, (lead.id+1)%3+1
	w.isolate(away, true)
	w.run(time.Second)
	change := uint64(lead.set.Group(1).Commit()) + 1
	w.drop = func(to kv.NodeID, m *raftpb.Message) bool {
		es := m.GetEntries()
		return to == 4 && m.GetCommit() >= change || to == old && len(es) > 0 && es[len(es)-1].GetIndex() > change+1
	}
	lead.changes(Swap(4, kv.ReplicaID(old), lead.next()))
	for range 3 {
		w.propose(1, "in flight")
	}
	w.run(100 * time.Millisecond)
	if a, b := w.nodes[old-1].set.Group(1), w.nodes[3].set.Group(1); uint64(a.Commit()) < change || uint64(b.Commit()) >= change || b.LastIndex() <= a.LastIndex() {
		t.Fatalf("the old voter knows %d of %d entries, the new one %d of %d: this shows nothing", a.Commit(), a.LastIndex(), b.Commit(), b.LastIndex())
	}
	w.drop = nil
	w.isolate(away, false)
	w.isolate(lead.id, true)
	lead.paused = true
	w.run(3 * time.Second)
	w.propose(1, "after")
	w.run(200 * time.Millisecond)
	if got := w.nodes[3].applied[1]; len(got) == 0 || got[len(got)-1] != "after" {
		t.Errorf("the new voter applied %q", got)
	}
}

// TestRemovedReplicaIsNotified checks that the leader tells a replica that its removal is
// committed, although the descriptor no longer names it.
func TestRemovedReplicaIsNotified(t *testing.T) {
	w, lead := withLearner(t)
	w.drop = func(to kv.NodeID, _ *raftpb.Message) bool { return to != 4 && to != lead.id } // so that the learner answers first
	lead.changes(Remove(4, lead.next()))
	w.run(50 * time.Millisecond)
	w.drop = nil
	w.run(time.Second)
	if d := w.nodes[3].set.Group(1).Descriptor(); d.NodeOf(4) != 0 {
		t.Errorf("the removed replica knows %+v, its leader %+v", d, lead.set.Group(1).Descriptor())
	}
}

// TestLeaderLosesItsVote demotes the leader to a learner, while no follower learns that the change
// is committed. The followers are bound to it and it cannot campaign, but it must still release
// them (L82).
func TestLeaderLosesItsVote(t *testing.T) {
	w, lead := withLearner(t)
	g := lead.set.Group(1)
	leave := uint64(g.Commit()) + 2
	w.drop = func(_ kv.NodeID, m *raftpb.Message) bool { return m.GetCommit() >= leave }
	lead.changes(Swap(4, g.Replica(), lead.next()))
	w.run(5 * time.Second)
	if g.Leads() || g.isVoter(g.Replica()) {
		t.Fatal("the leader has kept its vote: this shows nothing")
	}
	w.drop = nil
	w.run(3 * time.Second)
	w.propose(1, "after")
	w.run(200 * time.Millisecond)
	if got := w.nodes[3].applied[1]; len(got) == 0 || got[len(got)-1] != "after" {
		t.Errorf("the new voter applied %q", got)
	}
}

// TestReleaseReachesEveryReplica checks that a former leader releases each replica once, whatever
// its role. In the middle of a change, the others may have applied more or less of it (L82).
func TestReleaseReachesEveryReplica(t *testing.T) { releaseReachesEveryReplica(t) }

func releaseReachesEveryReplica(t testing.TB) {
	for _, conf := range []*raftpb.ConfState{
		{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}},
		{Voters: []uint64{1, 2, 3}, VotersOutgoing: []uint64{2, 3, 4}},
	} {
		w, lead := withLearner(t)
		g := lead.set.Group(1)
		released := map[kv.ReplicaID]int{}
		w.drop = func(_ kv.NodeID, m *raftpb.Message) bool {
			if m.GetType() == raftpb.MsgPreVote && m.GetFrom() == uint64(g.Replica()) {
				released[kv.ReplicaID(m.GetTo())]++
				return true
			}
			return false
		}
		g.conf = conf
		g.releaseFollowers()
		w.run(50 * time.Millisecond)
		for id := kv.ReplicaID(1); id <= 4; id++ {
			if id != g.Replica() && released[id] != 1 {
				t.Errorf("%v: replica %d was released %d times", conf, id, released[id])
			}
		}
	}
}
