package core

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func (f *fakeCluster) setDuty(n kv.NodeID, duty kv.Duty) RequestID {
	return f.admin(&kv.AdminRequest{SetDuty: &kv.SetDuty{Node: n, Duty: duty}})
}

func (f *fakeCluster) must(id RequestID) *kv.AdminResponse {
	f.t.Helper()
	r := f.reply(id)
	if r.err != nil {
		f.t.Fatal(r.err)
	}
	return r.resp
}

func (f *fakeCluster) create(name string, buckets int) *kv.Topology {
	return f.must(f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: name, Scheme: kv.SchemeHash, Partitions: buckets}})).Topology
}

func (f *fakeCluster) nodeReport(n kv.NodeID) kv.NodeReport { return f.m.status().Nodes[n-1] }

func (f *fakeCluster) wantLeft(n kv.NodeID, want ...string) {
	f.t.Helper()
	if got := f.nodeReport(n).Left; !slices.EqualFunc(got, want, strings.Contains) {
		f.t.Errorf("left on node %d: %q, want %q", n, got, want)
	}
}

// eventsOf returns the kinds of the events whose kind begins with a prefix.
func (f *fakeCluster) eventsOf(prefix string) string {
	var kinds []string
	for _, e := range f.must(f.admin(&kv.AdminRequest{Events: &kv.EventsQuery{}})).Events.Events {
		if strings.HasPrefix(e.Kind, prefix) {
			kinds = append(kinds, e.Kind)
		}
	}
	return strings.Join(kinds, " ")
}

func TestDrainedNodeLeadsNothing(t *testing.T) {
	f := newest(t, 3, Options{})
	f.create("k", 9)
	f.must(f.setDuty(2, kv.DutyDrained))
	f.wantLeft(2, "its leader is moving")
	f.m = loaded(t, f.opts, f, f.keys)
	f.elect()
	f.wantLeft(2, "has not heard yet")
	f.run(20 * time.Second)
	if r := f.nodeReport(2); r.Duty != kv.DutyDrained || r.Leaders != 0 || r.Replicas != 11 || r.Left != nil {
		t.Errorf("node 2 is %+v, want it drained, with 11 replicas and no leaders", r)
	}
	f.wantHealthy()
	f.setDuty(1, kv.DutyDrained)
	f.must(f.setDuty(3, kv.DutyDrained))
	f.wantLeft(3, "no other replica can lead it")
	f.setDuty(2, kv.DutyActive)
	f.until(5*time.Second, "node 2 leads all", func() bool { return f.nodeReport(2).Leaders == 11 })
}

// When five nodes shrink to three, so do the core's voters. A further node can leave only after a
// replacement has joined.
func TestNodesLeave(t *testing.T) {
	f := newest(t, 5, Options{DeadAfter: 10 * time.Second, ReplacedKeep: 2 * time.Minute})
	f.create("k", 20)
	removed := func(n kv.NodeID) {
		f.until(30*time.Second, "it is removed", func() bool {
			f.wantHealthy()
			return f.nodeReport(n).Liveness == kv.NodeRemoved
		})
		f.nodes[n].alive = false
		if has, wants := f.coreOf(); has != 3 || wants != 3 || len(f.nodes[n].held) != 0 {
			t.Errorf("node %d holds %v; the core has %d voters and wants %d", n, f.nodes[n].held, has, wants)
		}
		f.wantLeft(n)
	}
	for _, n := range []kv.NodeID{2, 4} { // the first leads the core
		f.must(f.setDuty(n, kv.DutyLeaving))
		removed(n)
	}
	f.wantError(f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: "n2:1", Nonce: 102}}), kv.Denied, "was removed")
	f.wantError(f.setDuty(2, kv.DutyActive), kv.Invalid, "permanently")
	f.must(f.setDuty(2, kv.DutyLeaving))
	f.must(f.setDuty(5, kv.DutyLeaving))
	f.run(20 * time.Second)
	f.wantLeft(5, "partition 1 and 21 more: no other node can take it: start one")
	f.joinNode(6)
	removed(5)
	f.until(3*time.Minute, "they are forgotten", func() bool { return len(f.m.Nodes()) == 3 && len(f.m.state.duties) == 0 })
	if got := f.eventsOf("node-"); got != "node-duty node-removed node-duty node-removed node-duty node-joined node-removed" {
		t.Errorf("unexpected sequence of node events: %s", got)
	}
}

func TestLeavingIsTakenBack(t *testing.T) {
	f := newest(t, 5, Options{})
	f.create("k", 60)
	f.setDuty(3, kv.DutyLeaving)
	f.until(10*time.Second, "the core shrinks", func() bool { return len(f.m.CoreVoters()) == 3 })
	f.must(f.setDuty(3, kv.DutyActive))
	f.until(time.Minute, "it has its share again", func() bool { return len(f.m.CoreVoters()) == 5 && f.even() })
}

func TestNodeIsDeclaredLost(t *testing.T) {
	f := newest(t, 3, Options{})
	f.wantError(f.setDuty(9, kv.DutyRemoved), kv.NotFound, "node 9")
	f.wantError(f.setDuty(3, 4), kv.Invalid, "unknown duty 4")
	f.wantError(f.setDuty(3, kv.DutyRemoved), kv.Unavailable, "is live")
	f.nodes[2].alive, f.nodes[3].alive = false, false
	f.run(4 * time.Second)
	first, second := f.setDuty(3, kv.DutyRemoved), f.setDuty(2, kv.DutyRemoved)
	f.must(first)
	f.wantError(second, kv.Invalid, "could never regain a quorum")
	f.nodes[2].alive = true
	f.run(10 * time.Second)
	f.create("k", 1)
	if s := f.m.status(); s.Partitions.UnderReplicated != 3 || voters(f.parts[2].desc) != 3 || voters(f.parts[3].desc) != 2 {
		t.Errorf("two nodes are taken for enough:\n%s", statusString(s))
	}
	f.wantLeft(3, "start one")
	f.joinNode(4)
	f.run(3 * time.Second)
	f.wantLeft(3)
	f.wantHealthy()
}

// The death of a node is logged once, even if the core's leader changes.
func TestEventsOfDeath(t *testing.T) {
	f := newest(t, 3, Options{DeadAfter: 5 * time.Second})
	f.nodes[3].alive = false
	for range 2 {
		f.run(10 * time.Second)
		f.elect()
	}
	f.nodes[3].alive = true
	f.run(10 * time.Second)
	if got := f.eventsOf("node-"); got != "node-silent node-dead node-back" {
		t.Errorf("unexpected sequence of node events: %s", got)
	}
}

func TestEventsAreBounded(t *testing.T) {
	f := newest(t, 1, Options{})
	for range 5 {
		for range 1000 {
			f.m.lead.events.add(kv.Event{Kind: "split", Text: strings.Repeat("é", eventTextBytesMax)})
		}
		f.run(time.Second)
	}
	m := loaded(t, f.opts, f, f.keys)
	for q, want := range map[kv.EventsQuery]string{{}: "905-5000", {Limit: 2}: "4999-5000", {After: 1, Limit: 2}: "905-906", {After: 4997}: "4998-5000", {After: 5000}: ""} {
		got := ""
		if all := m.Events(&q).Events; len(all) > 0 {
			got = fmt.Sprintf("%d-%d", all[0].Seq, all[len(all)-1].Seq)
		}
		if got != want {
			t.Errorf("%+v: events %s, want %s", q, got, want)
		}
	}
}

// The only voter of the core is drained before the core has grown.
func TestFounderIsDrainedEarly(t *testing.T) {
	f := newest(t, 1, Options{})
	f.joinNode(2)
	f.joinNode(3)
	f.must(f.setDuty(1, kv.DutyDrained))
	f.until(20*time.Second, "it leads nothing", func() bool { return f.nodeReport(1).Leaders == 0 })
}

func TestCoreHandsOverBeforeReplicasMove(t *testing.T) {
	f := newest(t, 4, Options{})
	f.create("k", 8)
	f.setDuty(f.parts[kv.SystemPartition].leader, kv.DutyLeaving)
	f.until(2*time.Second, "the core's leader moves", func() bool { return f.said("move leader of p1 ") })
	if f.said("is leaving") {
		t.Errorf("replicas moved before the core's leader did: %q", f.trace)
	}
}
