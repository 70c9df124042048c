package core

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func (f *fakeCluster) changeMember(c kv.MemberChange) *kv.MembersAnswer {
	f.t.Helper()
	return f.must(f.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Member: &c}})).Members
}

// wantOutcome repeats a change while it is pending, as the etcd port does.
func (f *fakeCluster) wantOutcome(c kv.MemberChange, want kv.MemberOutcome) {
	f.t.Helper()
	var got kv.MemberOutcome
	begun := false
	f.until(20*time.Second, "the change ends", func() bool {
		if got = f.changeMember(c).Outcome; begun && got == kv.MemberNotFound {
			got = kv.MemberDone
		}
		begun = true
		return got != kv.MemberPending
	})
	if got != want {
		f.t.Fatalf("%+v: outcome %d, want %d", c, got, want)
	}
}

func addLearner(n int) kv.MemberChange {
	return kv.MemberChange{Action: kv.MemberAdd, PeerURLs: []string{fmt.Sprintf("http://n%d:1", n)}, LearnersMax: 1}
}

func promote(n kv.NodeID) kv.MemberChange { return kv.MemberChange{Action: kv.MemberPromote, Node: n} }

func remove(n kv.NodeID) kv.MemberChange { return kv.MemberChange{Action: kv.MemberRemove, Node: n} }

// wantReplicasOn checks that every partition has a voter on each given node, and no other replica.
func (f *fakeCluster) wantReplicasOn(nodes ...kv.NodeID) {
	f.t.Helper()
	for _, p := range f.m.Topology("").Partitions {
		d := p.Descriptor
		missing := func(n kv.NodeID) bool { r, _ := d.ReplicaOn(n); return r.Role != kv.RoleVoter }
		if len(d.Replicas) != len(nodes) || slices.ContainsFunc(nodes, missing) {
			f.t.Fatalf("%s, want voters on %v", descriptorString(d), nodes)
		}
	}
}

func TestMembersGrowAndShrinkOneByOne(t *testing.T) {
	f := newest(t, 1, Options{})
	f.create("k", 6)
	nodes := []kv.NodeID{1}
	for n := 2; n <= 3; n++ {
		f.wantOutcome(addLearner(n), kv.MemberDone)
		f.wantOutcome(addLearner(n), kv.MemberURLTaken)
		f.wantOutcome(addLearner(9), kv.MemberTooManyLearners)
		f.wantOutcome(promote(kv.NodeID(n)), kv.MemberNotStarted)
		f.joinNode(n)
		f.run(30 * time.Second)
		f.create(fmt.Sprint("k", n), 2)
		f.awaitHealthy(kv.NodeID(n))
		f.run(10 * time.Second)
		for _, p := range f.m.Topology("").Partitions {
			if r, _ := p.Descriptor.ReplicaOn(kv.NodeID(n)); r.Role != kv.RoleLearner || voters(p.Descriptor) != len(nodes) {
				t.Fatalf("%s, want a learner on node %d", descriptorString(p.Descriptor), n)
			}
		}
		f.wantOutcome(promote(kv.NodeID(n)), kv.MemberDone)
		nodes = append(nodes, kv.NodeID(n))
		f.wantReplicasOn(nodes...)
		f.wantOutcome(promote(kv.NodeID(n)), kv.MemberNotLearner)
		f.m = loaded(t, f.opts, f, f.keys)
		f.elect()
		f.run(30 * time.Second)
		f.wantHealthy()
	}
	for _, n := range []kv.NodeID{2, 3} {
		f.wantOutcome(remove(n), kv.MemberDone)
		nodes = slices.DeleteFunc(nodes, func(o kv.NodeID) bool { return o == n })
		f.wantReplicasOn(nodes...)
		f.wantOutcome(remove(n), kv.MemberNotFound)
		f.nodes[n].alive = false
		f.run(30 * time.Second)
		f.wantReplicasOn(nodes...)
		f.wantHealthy()
	}
	f.wantOutcome(remove(1), kv.MemberLastVoter)
}

func TestFiveMembersHaveFiveVoters(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1})
	f.found(3, 5, func(int) string { return "" })
	f.m.lead.env.propose(&raiseVersion{Version: kv.VersionNewest})
	f.run(5 * time.Second)
	f.create("k", 2)
	join := func(n int) {
		f.wantOutcome(addLearner(n), kv.MemberDone)
		f.joinNode(n)
		f.wantOutcome(promote(kv.NodeID(n)), kv.MemberDone)
	}
	join(4)
	f.wantReplicasOn(1, 2, 3, 4)
	join(5)
	f.wantReplicasOn(1, 2, 3, 4, 5)

	f.nodes[2].alive, f.nodes[4].alive = false, false
	f.wantOutcome(remove(3), kv.MemberUnhealthy)
	f.wantOutcome(remove(2), kv.MemberDone)
	f.wantOutcome(remove(4), kv.MemberDone)
	f.wantReplicasOn(1, 3, 5)
	join(6)
	join(7)
	f.wantReplicasOn(1, 3, 5, 6, 7)

	f.wantOutcome(remove(7), kv.MemberDone)
	f.run(30 * time.Second)
	f.wantHealthy()
	f.wantReplicasOn(1, 3, 5, 6)

	f.must(f.setDuty(6, kv.DutyLeaving)) // a fourth member needs no replacement
	f.run(30 * time.Second)
	f.wantHealthy()
	f.wantReplicasOn(1, 3, 5)
}

func TestLearnerGetsNoVoteBeforeTheLargeCopyIsDone(t *testing.T) {
	f := newest(t, 1, Options{})
	large := f.create("k", 1).Partitions[0].Descriptor.Partition
	f.parts[large].bytes = quickCopyBytes
	f.wantOutcome(addLearner(2), kv.MemberDone)
	f.joinNode(2)
	f.run(10 * time.Second)
	f.until(20*time.Second, "the promotion ends", func() bool {
		copied, _ := f.m.Descriptor(large)
		for _, o := range f.m.lead.operators.running {
			if o.add != 0 && o.partition != large && voters(copied) < 2 {
				t.Fatalf("partition %d grows before the large one: %v", o.partition, o)
			}
		}
		return f.changeMember(promote(2)).Outcome == kv.MemberDone
	})
	f.wantReplicasOn(1, 2)
}

func TestRemovalKeepsTheQuorum(t *testing.T) {
	f := newest(t, 3, Options{})
	f.create("k", 6)
	f.nodes[3].alive = false // it still counts as live when the request arrives
	f.wantOutcome(remove(2), kv.MemberUnhealthy)
	f.wantReplicasOn(1, 2, 3)
	f.wantOutcome(remove(3), kv.MemberDone)
	f.wantReplicasOn(1, 2)

	// The address is free at once, and a voter needs no promotion.
	address := f.m.Nodes()[2].Address
	f.wantOutcome(kv.MemberChange{Action: kv.MemberAdd, PeerURLs: []string{"http://" + address}}, kv.MemberDone)
	f.wantOutcome(kv.MemberChange{Action: kv.MemberDescribe, Node: 4, PeerURLs: []string{"http://a:1", "http://n4:1"}}, kv.MemberDone)
	f.joinNode(4)
	f.run(10 * time.Second)
	f.wantReplicasOn(1, 2, 4)
}

func TestUndoneRemovalRestoresTheVoters(t *testing.T) {
	f := newest(t, 3, Options{})
	f.until(10*time.Second, "the removal begins", func() bool {
		f.changeMember(remove(3))
		return f.m.state.duties[3] == kv.DutyLeaving
	})
	f.must(f.setDuty(3, kv.DutyActive))
	f.run(10 * time.Second)
	f.wantReplicasOn(1, 2, 3)
}

func TestTwoFoundersWithNamesBothVote(t *testing.T) {
	f := newest(t, 2, Options{})
	f.wantOutcome(kv.MemberChange{Action: kv.MemberDescribe, Node: 1, Name: "a", PeerURLs: []string{"http://a:1"}}, kv.MemberDone)
	f.run(10 * time.Second)
	f.wantReplicasOn(1, 2)
}

// awaitHealthy runs the cluster until the core awaits nothing for a node.
func (f *fakeCluster) awaitHealthy(n kv.NodeID) {
	f.t.Helper()
	f.until(time.Minute, "the node is healthy", func() bool {
		all := f.must(f.admin(&kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}})).Members.Members
		return slices.ContainsFunc(all, func(m kv.Member) bool { return m.ID == n && m.Awaited == 0 })
	})
}

func TestNewNodesAwaitTheirVotes(t *testing.T) {
	f := newest(t, 1, Options{})
	f.create("k", 6)
	f.joinNode(2)
	f.awaitHealthy(2) // it must not wait for a third node, which may start only after it is ready
	f.joinNode(3)
	f.awaitHealthy(3)
	f.wantReplicasOn(1, 2, 3)

	f.must(f.setDuty(3, kv.DutyLeaving))
	f.joinNode(4)
	f.awaitHealthy(4)
	f.wantReplicasOn(1, 2, 4)
}

func TestLearnerFillsNoVacancy(t *testing.T) {
	f := newest(t, 2, Options{})
	f.wantOutcome(addLearner(3), kv.MemberDone)
	f.joinNode(3)
	f.awaitHealthy(3)
	// The partitions now lack a voter, and the learner has the only other copy.
	f.wantOutcome(kv.MemberChange{Action: kv.MemberDescribe, Node: 1, Name: "a", PeerURLs: []string{"http://a:1"}}, kv.MemberDone)
	f.run(30 * time.Second)
	if got := f.m.CoreVoters(); !slices.Equal(got, []kv.NodeID{1, 2}) {
		t.Fatalf("the core's voters are %v", got)
	}
	f.nodes[3].alive = false
	f.wantOutcome(remove(3), kv.MemberDone)
	f.wantReplicasOn(1, 2)
}
