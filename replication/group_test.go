package replication

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

func TestElectReplicateLease(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	w.propose(1, "a")
	w.propose(1, "b")
	w.run(100 * time.Millisecond)
	w.wantApplied(1, "a", "b")
	g := w.leader(1).set.Group(1)
	left := time.Duration(g.LeaseUntil() - w.now)
	if p := DefaultParams(); left <= 0 || left > p.SupportDuration-p.Margin() {
		t.Errorf("the lease ends in %s, want within (0, %s]", left, p.SupportDuration-p.Margin())
	}
	guard, ok := g.Guard()
	if !ok || !guard.Holds(w.now) || guard.Holds(g.LeaseUntil()) {
		t.Error("a guard holds up to the end of the lease, and not at it")
	}
}

// TestIsolatedLeaderLosesLeaseFirst checks that the other replicas elect a leader only after the
// old leader's lease has expired.
func TestIsolatedLeaderLosesLeaseFirst(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	w.isolate(old.id, true)
	for range 400 {
		w.run(5 * time.Millisecond)
		if l := w.leader(1); l != old {
			if until := old.set.Group(1).LeaseUntil(); until > w.now {
				t.Fatalf("node %d leads while node %d's lease runs for %s more", l.id, old.id, time.Duration(until-w.now))
			}
			w.propose(1, "x")
			w.isolate(old.id, false)
			w.run(2 * time.Second)
			w.wantApplied(1, "x")
			return
		}
	}
	t.Fatal("no node took over within 2 s")
}

// TestSleepAndWake checks that an idle group sends nothing, and that a dead leader's idle groups
// elect new leaders.
func TestSleepAndWake(t *testing.T) {
	w := newWorld(t, 3)
	for p := range kv.PartitionID(30) {
		w.open(p+1, 3)
	}
	w.run(5 * time.Second)
	for _, m := range w.nodes {
		if n := m.set.AwakeCount(); n != 0 {
			t.Errorf("node %d ticks %d groups that are idle", m.id, n)
		}
		m.sent = 0
	}
	w.run(time.Second)
	for _, m := range w.nodes {
		if m.sent > 3*2*11 { // heartbeats, health reports and answers to two peers
			t.Errorf("node %d sent %d messages in an idle second", m.id, m.sent)
		}
	}
	dead := w.leader(1)
	dead.paused = true
	w.run(1500 * time.Millisecond)
	for p := range kv.PartitionID(30) {
		if w.leader(p+1) == dead {
			t.Errorf("partition %d still follows the dead node", p+1)
		}
		w.propose(p+1, "after")
	}
	dead.paused = false
	w.run(2 * time.Second)
	w.wantApplied(1, "after")
}

// TestTransferGivesUpLease checks that a transfer ends the lease for the rest of the term (L37),
// and that the new leader gets one.
func TestTransferGivesUpLease(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	g := old.set.Group(1)
	guard, _ := g.Guard()
	to := kv.ReplicaID(old.id%3 + 1)
	if err := g.Transfer(to); err != nil {
		t.Fatal(err)
	}
	if g.LeaseUntil() != 0 || guard.Holds(w.now) {
		t.Error("a leader that hands over has a lease")
	}
	w.run(time.Second)
	if l := w.leader(1); kv.ReplicaID(l.id) != to || l.set.Group(1).LeaseUntil() <= w.now {
		t.Errorf("node %d leads, lease %v; want node %d with a lease", l.id, l.set.Group(1).LeaseUntil(), to)
	}
}

// TestTransferWaitsForCommits checks that the old leader commits its proposals before a transfer,
// so that it can respond to their requests (L37).
func TestTransferWaitsForCommits(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	g, to := old.set.Group(1), old.id%3+1
	w.propose(1, "before")
	g.Transfer(kv.ReplicaID(to))
	for g.Leads() {
		w.run(5 * time.Millisecond)
		if !g.Leads() && len(old.applied[1]) == 0 {
			t.Error("the leadership ended before the commit")
		}
	}
	w.run(time.Second)
	if l := w.leader(1); l.id != to {
		t.Errorf("node %d leads; want %d", l.id, to)
	}
	w.wantApplied(1, "before")
}

// TestTransferRejectsALaggingSuccessor checks that a leader keeps its leadership and its lease if
// the successor could not take over promptly. A leader that must stop hands over to the best voter
// regardless.
func TestTransferRejectsALaggingSuccessor(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	g, behind := old.set.Group(1), old.id%3+1
	w.drop = func(to kv.NodeID, m *raftpb.Message) bool {
		return to == behind && m.GetType() == raftpb.MsgApp
	}
	refused := func(about, why string) {
		t.Helper()
		term := g.Term()
		if err := g.Transfer(kv.ReplicaID(behind)); err == nil || !strings.Contains(err.Message, why) {
			t.Errorf("%s: the transfer returned %v, want an error with %q", about, err, why)
		}
		w.run(time.Second)
		if g.Term() != term || !g.Leads() || g.LeaseUntil() <= w.now {
			t.Errorf("%s: term %d, was %d; leads: %v, with a lease until %d at %d", about, g.Term(), term, g.Leads(), g.LeaseUntil(), w.now)
		}
	}
	const half = 5 << 20
	w.propose(1, strings.Repeat("x", half))
	w.run(100 * time.Millisecond)
	if err := g.lead.transfer.checkSuccessor(kv.ReplicaID(behind)); err != nil {
		t.Errorf("one that lacks little: %v", err)
	}
	w.propose(1, strings.Repeat("x", half))
	w.run(100 * time.Millisecond)
	refused("one that lacks much", "missing 10 MiB")
	g.View().Compact(g.LastIndex() - 1)
	refused("one that lacks what the log has no more", "needs a replica snapshot")
	w.isolate(behind, true)
	w.run(time.Second)
	refused("one that is away", "is not responding")
	w.isolate(behind, false)
	w.nodes[(old.id+1)%3].paused = true
	w.run(300 * time.Millisecond)
	g.TransferOrStepDown()
	if !g.HandsOver() {
		t.Error("a leader that must not lead on keeps its leadership")
	}
}

// TestFailedTransferTakesANewTerm checks that a transfer to an isolated voter costs the lease for
// only one election timeout (L38).
func TestFailedTransferTakesANewTerm(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	term := old.set.Group(1).Term()
	isolated := old.id%3 + 1
	w.isolate(isolated, true)
	old.set.Group(1).Transfer(kv.ReplicaID(isolated))
	w.run(3 * time.Second)
	g := w.leader(1).set.Group(1)
	if g.Term() <= term || g.LeaseUntil() <= w.now {
		t.Errorf("term %d (was %d), lease until %d at %d: want a newer term with a lease", g.Term(), term, g.LeaseUntil(), w.now)
	}
}

// TestNoTransferToAnUnresponsiveNode checks that a leader starts no transfer to a node that has
// stopped responding, and that writes continue (L37).
func TestNoTransferToAnUnresponsiveNode(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	g := w.leader(1).set.Group(1)
	term, silent := g.Term(), w.leader(1).id%3+1
	w.isolate(silent, true)
	w.run(time.Second)
	if g.Transfer(kv.ReplicaID(silent)) == nil {
		t.Error("the leader hands over to a node that is silent")
	}
	w.propose(1, "after")
	w.run(50 * time.Millisecond)
	if got := w.leader(1).applied[1]; g.Term() != term || g.LeaseUntil() <= w.now || len(got) != 1 {
		t.Errorf("term %d after %d, lease until %d at %d, applied %q", g.Term(), term, g.LeaseUntil(), w.now, got)
	}
	w.isolate(silent, false)
	w.run(time.Second)
	if g.Transfer(kv.ReplicaID(silent)) != nil {
		t.Error("the node is back, and is refused")
	}
}

// TestStepDown checks that a leader can step down with an unmodified Raft library (L41).
func TestStepDown(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	g := w.leader(1).set.Group(1)
	g.StepDown()
	if g.Leads() {
		t.Fatal("still leader")
	}
	w.run(time.Second)
	w.leader(1)
	one := newWorld(t, 1)
	one.open(1, 1)
	one.run(3 * time.Second)
	if g := one.leader(1).set.Group(1); g.LeaseUntil() != forever {
		t.Error("the lease of a single voter never ends")
	}
}

// TestSlowDiskHandsOver checks that a node with a stalled disk transfers its leaderships (L9).
func TestSlowDiskHandsOver(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	old.set.DiskSlow(true)
	w.run(300 * time.Millisecond)
	if l := w.leader(1); l == old {
		t.Error("it still leads")
	}
}

// TestStalledLoopHandsOver checks that loop 0 transfers its leaderships while another loop of its
// node is stalled (L9).
func TestStalledLoopHandsOver(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	old := w.leader(1)
	old.set.LoopStalled(true)
	w.run(300 * time.Millisecond)
	if l := w.leader(1); l == old {
		t.Error("it still leads")
	}
}

// TestUnhealthyNodeCampaignsLast checks that a node with a stalled loop campaigns if no other node
// has the whole log, and transfers the leadership once a follower has caught up (L9).
func TestUnhealthyNodeCampaignsLast(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	dies := w.leader(1)
	stalled, behind := w.nodes[dies.id%3], w.nodes[(dies.id+1)%3]
	w.isolate(behind.id, true)
	w.propose(1, "what one lacks")
	w.run(200 * time.Millisecond)
	stalled.set.LoopStalled(true)
	dies.paused = true
	w.isolate(behind.id, false)
	for range 20 {
		w.run(500 * time.Millisecond)
		if behind.set.Group(1).Leads() {
			break
		}
	}
	if !behind.set.Group(1).Leads() {
		t.Fatalf("the healthy node does not lead; it has applied %q", behind.applied[1])
	}
	w.run(200 * time.Millisecond)
	if got := behind.applied[1]; len(got) != 1 || got[0] != "what one lacks" {
		t.Errorf("it has applied %q", got)
	}
}

func TestParams(t *testing.T) {
	p := DefaultParams()
	if err := p.Validate(); err != nil {
		t.Error(err)
	}
	if m := p.Margin(); m < 12*time.Millisecond || m > 13*time.Millisecond {
		t.Errorf("margin %s, the design computes 12.9 ms", m)
	}
	p.SupportDuration = time.Second
	if p.Validate() == nil {
		t.Error("an election timeout below the support duration was accepted")
	}
}

// BenchmarkIdle measures one second of a node with 10,000 idle groups, of which it leads a third.
func BenchmarkIdle(b *testing.B) {
	w := newWorld(b, 3)
	for p := range kv.PartitionID(10_000) {
		w.open(p+1, 3)
	}
	w.run(20 * time.Second)
	b.ResetTimer()
	for range b.N {
		w.run(time.Second)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/3/1e7, "%core/node")
}
