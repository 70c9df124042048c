package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// founded returns a cluster of three nodes whose default keyspace, partition 2, is ready.
func founded(t *testing.T) *fakeCluster {
	f := newFakeCluster(t, Options{Self: 1, DeadAfter: 10 * time.Second})
	f.found(3, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	f.trace = nil
	return f
}

func (f *fakeCluster) said(sub string) bool {
	return slices.ContainsFunc(f.trace, func(l string) bool { return strings.Contains(l, sub) })
}

// The reports of a partition's deposed leader are ignored.
func TestStaleLeaderIsIgnored(t *testing.T) {
	f := founded(t)
	for _, r := range []struct {
		from kv.NodeID
		term kv.Term
		want kv.NodeID
	}{{2, 7, 2}, {1, 6, 2}, {3, 8, 3}, {2, 7, 3}} {
		f.m.Report(r.from, &Report{Leaders: []LeaderReport{{Partition: 2, Term: r.term}}})
		if got := f.m.Topology(DefaultKeyspace).Partitions[0]; got.Leader != r.want {
			t.Errorf("after the report of node %d in term %d the leader is node %d, want %d", r.from, r.term, got.Leader, r.want)
		}
	}
	// A complete report that omits the partition ends the leadership.
	f.m.Report(3, &Report{Complete: true})
	if got := f.m.Topology(DefaultKeyspace).Partitions[0]; got.Leader != 0 {
		t.Errorf("the leader is node %d still", got.Leader)
	}
}

// A reported replica is kept if it is newer than the core's record, or is recorded on another node.
// It is dropped if it is older, or if its partition no longer exists.
func TestHeldReplicas(t *testing.T) {
	f := founded(t)
	cases := []struct {
		ref  ReplicaRef
		drop bool
	}{
		{ReplicaRef{2, 1}, false}, // recorded on node 1, but reported by node 2
		{ReplicaRef{2, 4}, false}, // from a generation that the core has not recorded
		{ReplicaRef{9, 1}, false}, // a partition ID that is not allocated yet
	}
	for _, c := range cases {
		f.trace = nil
		f.m.Report(2, &Report{Held: []ReplicaRef{c.ref}})
		if f.said("drop") {
			t.Errorf("replica %+v was dropped, but must be kept: %v", c.ref, f.trace)
		}
	}
	d, _ := f.m.Descriptor(2)
	news := d.Clone()
	news.Generation, news.NextReplica = 5, 9
	news.Replicas[1].ID, news.Replicas = 7, []kv.Replica{news.Replicas[0], news.Replicas[2], {ID: 7, Node: 2, Role: kv.RoleVoter}}
	f.m.Report(1, &Report{Leaders: []LeaderReport{{Partition: 2, Term: 50, Descriptor: news}}})
	f.commit()
	f.trace = nil
	f.m.Report(2, &Report{Held: []ReplicaRef{{2, 2}, {2, 7}, {2, 8}}})
	if !f.said("drop p2 replica 2") || f.said("replica 7") {
		t.Errorf("want replica 2 dropped and replica 7 kept, got %v", f.trace)
	}
	if !f.said("drop p2 replica 8") { // created and removed between generations 1 and 5
		t.Errorf("want replica 8 dropped, got %v", f.trace)
	}
}

// An initial replica that was not created before its partition changed starts empty, because the
// initial configuration is obsolete.
func TestLateFirstReplicaJoins(t *testing.T) {
	f := founded(t)
	f.nodes[3].alive = false
	f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "a", Scheme: kv.SchemeRange}})
	f.run(time.Second)
	d, _ := f.m.Descriptor(3)
	news := d.Clone()
	news.Generation++
	news.NextReplica++
	f.trace = nil
	leader := f.parts[3].leader
	f.parts[3].desc = news
	f.m.Report(leader, &Report{Leaders: []LeaderReport{{Partition: 3, Term: 50, Descriptor: news}}})
	f.commit()
	if !f.said("order to 3: join as") || f.said("create p3") {
		t.Errorf("want a join order for node 3 and no create order, got %v", f.trace)
	}
	if k, _ := f.m.state.keyspace(2); k.Phase != phaseCreating {
		t.Error("the keyspace is ready, but one of its replicas does not exist")
	}
	f.nodes[3].alive = true
	f.run(3 * time.Second)
	if k, _ := f.m.state.keyspace(2); k.Phase != phaseReady {
		t.Error("the keyspace is not ready, though all its replicas exist")
	}
}

// A response to an order is ignored if its sender does not have the replica.
func TestOrderDoneOfAnother(t *testing.T) {
	f := founded(t)
	f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "a", Scheme: kv.SchemeRange}})
	f.commit()
	f.m.Tick(f.now, f.wall)
	d, _ := f.m.Descriptor(3)
	for _, r := range d.Replicas {
		f.m.OrderDone(r.Node%3+1, OrderDone{Partition: 3, Replica: r.ID})
	}
	if left := len(f.m.lead.partitions.edit(3).orders); left != 3 {
		t.Errorf("%d orders left, want 3", left)
	}
	for _, r := range d.Replicas {
		f.m.OrderDone(r.Node, OrderDone{Partition: 3, Replica: r.ID, Err: "disk full"})
	}
	if left := len(f.m.lead.partitions.edit(3).orders); left != 3 {
		t.Errorf("%d orders left, want 3: none was done", left)
	}
	if s := f.m.status(); !slices.ContainsFunc(s.Unhealthy, func(u string) bool { return strings.Contains(u, "partition 3: disk full") }) {
		t.Errorf("the status does not say why: %v", s.Unhealthy)
	}
	for _, r := range d.Replicas {
		f.m.OrderDone(r.Node, OrderDone{Partition: 3, Replica: r.ID})
	}
	if left := len(f.m.lead.partitions.edit(3).orders); left != 0 {
		t.Errorf("%d orders left, want none", left)
	}
}

// A descriptor of the same generation changes nothing, whatever its contents.
func TestDescriptorNeedsHigherGeneration(t *testing.T) {
	f := founded(t)
	d, _ := f.m.Descriptor(2)
	same := d.Clone()
	same.NextReplica = 77
	revision := f.m.Revision()
	if w := f.apply(PackCommands([][]byte{encodeCommand(proposed{command: &putDescriptor{Descriptor: same}})})); len(w) != 0 || f.m.Revision() != revision {
		t.Errorf("generation %d replaced itself: %v", d.Generation, w)
	}
	foreign := d.Clone()
	foreign.Generation, foreign.Keyspace = 9, 8
	if w := f.apply(PackCommands([][]byte{encodeCommand(proposed{command: &putDescriptor{Descriptor: foreign}})})); len(w) != 0 {
		t.Errorf("the partition changed its keyspace: %v", w)
	}
}

// A command from an older term completes no request and does not raise the oracle's limit, even if
// its number equals that of a proposal of this term.
func TestOldTermAnswersNobody(t *testing.T) {
	f := founded(t)
	f.elect()
	limit := f.m.lead.oracle.limit
	id := f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "a", Scheme: kv.SchemeRange}})
	f.term--
	f.apply(PackCommands([][]byte{
		encodeCommand(proposed{number: 1, command: &createKeyspace{Name: "a", Scheme: kv.SchemeRange, Placement: [][]kv.NodeID{{1}}}}),
		encodeCommand(proposed{command: &extendBound{Bound: f.m.Bound() + 1}}),
	}))
	f.term++
	if r, ok := f.replies[id]; ok {
		t.Errorf("a command of an older term completed the request with %v", r)
	}
	if f.m.lead.oracle.limit != limit {
		t.Errorf("the limit went from %v to %v", limit, f.m.lead.oracle.limit)
	}
	f.commit()
	if r := f.replies[id]; kv.KindOf(r.err) != kv.Exists {
		t.Errorf("answered %v, want exists", r)
	}
}

// An operator that fails or makes no progress is abandoned. The waiting administrator gets an
// error, and the partition enters a backoff period.
func TestOperatorGivenUp(t *testing.T) {
	f := founded(t)
	leader := f.parts[2].leader
	id := f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: "n4:1", Nonce: 44}})
	f.commit()
	if f.replies[id].err != nil {
		t.Fatal(f.replies[id].err)
	}
	f.m.Report(4, &Report{Complete: true}) // live, but it obeys no orders
	change := func() RequestID {
		return f.admin(&kv.AdminRequest{ChangeReplicas: &kv.ChangeReplicas{Partition: 2, Add: 4, Remove: leader%3 + 1}})
	}
	failed := change()
	if busy := change(); kv.KindOf(f.replies[busy].err) != kv.Unavailable {
		t.Errorf("a second change at once: %v", f.replies[busy].err)
	}
	f.m.OrderDone(leader%3+1, OrderDone{Partition: 2, Err: "not the leader's word"})
	if _, answered := f.replies[failed]; answered {
		t.Error("a node that was not asked failed the operator")
	}
	f.m.OrderDone(leader, OrderDone{Partition: 2, Err: "no room"})
	if r := f.replies[failed]; kv.KindOf(r.err) != kv.Unavailable || !strings.Contains(r.err.Message, "no room") {
		t.Errorf("the response is %v, want the leader's error", r)
	}
	if until := f.m.lead.partitions.edit(2).failure.until; until <= f.m.lead.env.now {
		t.Error("the partition is not left alone")
	}
	dead := change()
	f.run(11 * time.Second) // node 4 no longer reports
	if r := f.replies[dead]; kv.KindOf(r.err) != kv.Unavailable || !strings.Contains(r.err.Message, "dead") {
		t.Errorf("the response is %v, want an error about the dead node", r)
	}
}

// A failed leader move to a node is not retried for a while, whether the leader reported an error
// or the transfer had no effect. Meanwhile another node can become the leader, and the partition
// can be repaired.
func TestLeaderMoveGivenUp(t *testing.T) {
	for how, why := range map[string]string{"refused": "it needs a copy first", "tried": "did not take over"} {
		f := founded(t)
		leader := f.parts[2].leader
		behind, other, asked := leader%3+1, (leader+1)%3+1, 0
		f.fails = func(p *fakePart, to kv.NodeID) bool {
			switch {
			case to != behind:
				return false
			case how == "refused":
				f.m.OrderDone(p.leader, OrderDone{Partition: 2, Err: why})
			default:
				p.term++ // the leader needs a new term
				f.report(p.leader)
			}
			asked++
			return true
		}
		f.m.lead.operators.start(&operator{partition: 2, moveTo: behind, planned: true, reason: "for the test"})
		f.run(3 * time.Second)
		if ps := f.m.lead.partitions.edit(2); asked != 1 || ps.operator != nil || !strings.Contains(ps.failure.why, why) {
			t.Errorf("%s: asked %d times, failure %q", how, asked, ps.failure.why)
		}
		for _, p := range f.m.view().Partitions {
			if p.Descriptor.Partition == 2 && (p.Busy || !slices.Equal(p.Unready, []kv.NodeID{behind})) {
				t.Errorf("%s: busy %v, unready %v, want node %d", how, p.Busy, p.Unready, behind)
			}
		}
		f.nodes[leader].draining = true
		f.run(5 * time.Second)
		if now := f.parts[2].leader; now != other || asked != 1 {
			t.Errorf("%s: node %d leads after a drain, want %d; node %d was asked %d times", how, now, other, behind, asked)
		}
		f.run(10 * time.Second)
		if asked == 1 { // it leads less than the other one, which has the leaders of the draining node
			t.Errorf("%s: node %d is passed over for ever", how, behind)
		}
	}
}

// An operator whose orders are never carried out is abandoned after OperatorMax.
func TestOperatorStandsStill(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1, OperatorMax: 20 * time.Second})
	f.found(4, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	f.lossy = 1
	id := f.admin(&kv.AdminRequest{ChangeReplicas: &kv.ChangeReplicas{Partition: 2, Add: 4}})
	f.run(15 * time.Second)
	if r, answered := f.replies[id]; answered {
		t.Fatalf("answered %v too early", r.err)
	}
	f.run(10 * time.Second)
	if r := f.replies[id]; kv.KindOf(r.err) != kv.Unavailable || !strings.Contains(r.err.Message, "without progress") {
		t.Errorf("the error is %v, want a timeout without progress", r.err)
	}
}

// An operator whose new replica is damaged before it has caught up does not wait for OperatorMax.
func TestDamagedLearnerIsRemoved(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1})
	f.found(4, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	f.lossy = 1
	id := f.admin(&kv.AdminRequest{ChangeReplicas: &kv.ChangeReplicas{Partition: 2, Add: 4}})
	p := f.parts[2]
	f.change(p.leader, &ReplicaChange{Partition: 2, Generation: p.desc.Generation, Add: 4})
	learner, _ := p.desc.ReplicaOn(4)
	f.nodes[4].damaged[ReplicaRef{2, learner.ID}] = true
	f.lossy = 0
	f.run(5 * time.Second)
	if r := f.replies[id]; r.err == nil || !strings.Contains(r.err.Message, "is damaged") {
		t.Errorf("the error is %v, want one about the damaged replica", r.err)
	}
	if f.run(30 * time.Second); p.desc.NodeOf(learner.ID) != 0 {
		t.Errorf("the damaged learner is still a member: %v", p.desc)
	}
}

// An operator does not time out while its leader reports progress on the copy.
func TestOperatorCopies(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1, OperatorMax: 20 * time.Second})
	f.found(4, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	leader := f.parts[2].leader
	f.lossy = 1
	id := f.admin(&kv.AdminRequest{ChangeReplicas: &kv.ChangeReplicas{Partition: 2, Add: 4}})
	for range 4 {
		f.run(15 * time.Second)
		f.m.OrderDone(leader%3+1, OrderDone{Partition: 2}) // a node that was not asked
		f.m.OrderDone(leader, OrderDone{Partition: 2})
	}
	if r, answered := f.replies[id]; answered {
		t.Fatalf("answered %v while the copy goes on", r.err)
	}
	for range 3 {
		f.run(10 * time.Second)
		f.m.OrderDone(leader%3+1, OrderDone{Partition: 2})
	}
	if r := f.replies[id]; kv.KindOf(r.err) != kv.Unavailable || !strings.Contains(r.err.Message, "without progress") {
		t.Errorf("answered %v once the copy stood still", r.err)
	}
}

// Orders are sent at a bounded rate, but all are sent eventually. The request completes once every
// partition has a leader.
func TestManyPartitions(t *testing.T) {
	f := founded(t)
	id := f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "big", Scheme: kv.SchemeHash, Partitions: kv.HashPartitionsMax}})
	f.commit()
	for range 400 {
		f.trace = nil
		f.step()
		orders := 0
		for _, l := range f.trace {
			if strings.HasPrefix(l, "order") && strings.Contains(l, "create") {
				orders++
			}
		}
		if orders > ordersPerTickMax {
			t.Fatalf("%d orders in one tick", orders)
		}
		if r, ok := f.replies[id]; ok {
			if r.err != nil || len(r.resp.Topology.Partitions) != kv.HashPartitionsMax {
				t.Fatalf("the response lacks partitions, or has the error %v", r.err)
			}
			return
		}
	}
	t.Fatal("not answered in 20 s")
}

// Every admin request gets exactly one response, whatever happens to the leader; the fake cluster
// fails the test at a second one. The number of pending requests is limited.
func TestAdminLimit(t *testing.T) {
	f := founded(t)
	for i := range AdminWaitingMax + 5 {
		id := f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: fmt.Sprintf("k%d", i), Scheme: kv.SchemeRange}})
		if r, answered := f.replies[id]; answered != (i >= AdminWaitingMax) || answered && kv.KindOf(r.err) != kv.Unavailable {
			t.Fatalf("request %d: has a response: %v, error: %v; only requests beyond the limit must fail", i, answered, r.err)
		}
	}
	f.elect()
	for id := range f.nextID {
		if _, answered := f.replies[id+1]; !answered {
			t.Fatalf("request %d was not answered", id+1)
		}
	}
}

// A planned removal is abandoned once the voter is no longer surplus, but a removal that an
// administrator has requested continues.
func TestNeedlessRemoval(t *testing.T) {
	f := founded(t)
	f.m.Tick(f.now, f.wall)
	for _, planned := range []bool{true, false} {
		o := &operator{partition: 2, remove: f.parts[2].leader%3 + 1, planned: planned}
		f.m.lead.operators.start(o)
		if dropped := f.m.lead.partitions.edit(2).operator != o; dropped != planned {
			t.Errorf("planned: %v, abandoned: %v; only a planned removal must be abandoned", planned, dropped)
		}
	}
}
