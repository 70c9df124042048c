package core

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// withoutNode2 returns a cluster of three nodes, of which node 2 is unresponsive.
func withoutNode2(t *testing.T) *fakeCluster {
	f := newFakeCluster(t, Options{Self: 1, DeadAfter: time.Minute, ReplacedKeep: time.Minute})
	f.found(3, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	f.nodes[2].alive = false
	f.run(4 * time.Second)
	return f
}

func (f *fakeCluster) tryJoin(r kv.JoinCluster, want kv.Kind) {
	f.t.Helper()
	id := f.admin(&kv.AdminRequest{Join: &r})
	f.commit()
	if err := f.replies[id].err; (err == nil) != (want == 0) || err != nil && err.Kind != want {
		f.t.Fatalf("joining with %+v: %v, want %v", r, err, want)
	}
}

func (f *fakeCluster) wantLiveness(want ...kv.Liveness) {
	f.t.Helper()
	var got []kv.Liveness
	for _, n := range f.m.status().Nodes {
		got = append(got, n.Liveness)
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("the nodes are %v, want %v", got, want)
	}
}

func TestDisplacedNodeReturnsElsewhere(t *testing.T) {
	f := withoutNode2(t)
	old, _ := f.m.Node(2)
	f.tryJoin(kv.JoinCluster{Address: old.Address, Nonce: 900}, 0)
	f.wantLiveness(kv.NodeLive, kv.NodeDead, kv.NodeLive, kv.NodeLive)
	f.addNode(4)
	f.nodes[2].alive = true
	f.tryJoin(kv.JoinCluster{Address: "elsewhere:1", Nonce: old.Nonce, Node: 2}, 0)
	f.run(10 * time.Second)
	f.wantLiveness(kv.NodeLive, kv.NodeLive, kv.NodeLive, kv.NodeLive)
	if n := f.m.state.registered(); n != 4 {
		t.Errorf("%d nodes count, want 4", n)
	}
}

func TestAlarmOutlivesItsNode(t *testing.T) {
	f := withoutNode2(t)
	old, _ := f.m.Node(2)
	alarmed := func() bool {
		return slices.ContainsFunc(f.m.status().Problems, func(p kv.ProblemCount) bool { return p.Sort == kv.ProblemContradicted })
	}
	f.tryJoin(kv.JoinCluster{Address: old.Address, Nonce: 900, Cluster: f.m.ClusterID() + 1}, kv.Denied)
	f.tryJoin(kv.JoinCluster{Address: old.Address, Nonce: old.Nonce, Node: 2, Contradiction: "why"}, 0)
	f.tryJoin(kv.JoinCluster{Address: old.Address, Nonce: 900}, 0)
	f.addNode(4)
	f.run(2 * time.Minute)
	if f.wantLiveness(kv.NodeLive, kv.NodeReplaced, kv.NodeLive, kv.NodeLive); !alarmed() {
		t.Error("the alarm ended with the node's replacement")
	}
	f.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: 2, Duty: kv.DutyRemoved}})
	f.run(10 * time.Second)
	if f.wantLiveness(kv.NodeLive, kv.NodeLive, kv.NodeLive); alarmed() {
		t.Error("the alarm was not dismissed")
	}
	f.tryJoin(kv.JoinCluster{Address: "elsewhere:1", Nonce: old.Nonce, Node: 2}, kv.Denied)
}

func TestWipedLearnerStaysOne(t *testing.T) {
	f := withoutNode2(t)
	f.m.lead.env.propose(&changeMember{action: kv.MemberAdd, learnersMax: 1, record: memberRecord{peerURLs: []string{"http://n4:1"}}})
	f.commit()
	f.tryJoin(kv.JoinCluster{Address: "n4:1", Nonce: 900}, 0)
	f.run(6 * time.Second)
	f.tryJoin(kv.JoinCluster{Address: "n4:1", Nonce: 901}, 0)
	if r := f.m.state.roster[5]; !r.learner() {
		t.Errorf("the learner's successor is %+v", r)
	}
}

func TestPromotionBesideADeadMember(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1, DeadAfter: 10 * time.Second})
	f.found(3, CoreVotersMax, func(int) string { return "" })
	f.run(4 * time.Second)
	f.nodes[2].alive = false
	f.run(15 * time.Second)
	f.m.lead.env.propose(&changeMember{action: kv.MemberAdd, record: memberRecord{peerURLs: []string{"http://n4:1"}}})
	f.commit()
	f.tryJoin(kv.JoinCluster{Address: "n4:1", Nonce: 900}, 0)
	if f.m.lead.roster.replicated() {
		t.Error("a promotion would succeed before the member has any vote")
	}
	f.addNode(4)
	if f.run(20 * time.Second); !f.m.lead.roster.replicated() {
		t.Error("a promotion would wait for the dead member")
	}
}

func TestCompletedRemovalIsFinal(t *testing.T) {
	f := withoutNode2(t)
	f.m.lead.env.propose(&raiseVersion{Version: kv.VersionNewest})
	f.tryJoin(kv.JoinCluster{Address: "n4:1", Nonce: 900}, 0)
	f.m.lead.env.propose(&changeMember{action: kv.MemberRemove, node: 4})
	f.commit()
	id := f.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: 4, Duty: kv.DutyActive}})
	if f.commit(); f.replies[id].err == nil || f.m.state.duties[4] != kv.DutyLeaving {
		t.Errorf("a member that was no longer listed is %v", f.m.state.duties[4])
	}
}
