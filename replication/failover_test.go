package replication

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// beforeFailover returns three nodes just after a heartbeat of partition 1's leader, and the
// followers in the order in which they would campaign.
func beforeFailover(t testing.TB) (w *world, leader, first, second *machine) {
	w = newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	leader = w.leader(1)
	for leader.set.timers.heartbeatAt != w.now {
		w.run(5 * time.Millisecond)
	}
	first, second = w.nodes[leader.id%3], w.nodes[(leader.id+1)%3]
	if first.set.Group(1).elect.rankOf(first.set.Group(1).replica, leader.id) != 0 {
		first, second = second, first
	}
	return w, leader, first, second
}

// TestEarlyPreVoteIsKept checks that an election does not wait for the candidate's retry if the
// voter's promise ends slightly later than the candidate's (L32).
func TestEarlyPreVoteIsKept(t *testing.T) { earlyPreVoteIsKept(t) }

func earlyPreVoteIsKept(t testing.TB) {
	w, leader, first, second := beforeFailover(t)
	leader.paused = true
	w.run(40 * time.Millisecond)
	second.set.Heartbeat(leader.id, Heartbeat{Incarnation: 1, Sent: w.now})
	w.run(DefaultParams().SupportDuration - 5*time.Millisecond)
	if first.set.Group(1).Leads() {
		t.Fatal("the second follower voted before its promise ended")
	}
	w.run(15 * time.Millisecond)
	if got := w.leader(1); got != first {
		t.Errorf("node %d leads, want node %d", got.id, first.id)
	}
}

// TestShorterLogYieldsItsTurn checks that the second voter does not wait for its own turn if the
// first cannot win (L34).
func TestShorterLogYieldsItsTurn(t *testing.T) { shorterLogYieldsItsTurn(t) }

func shorterLogYieldsItsTurn(t testing.TB) {
	w, leader, first, second := beforeFailover(t)
	w.drop = func(to kv.NodeID, m *raftpb.Message) bool { return to == first.id && len(m.GetEntries()) > 0 }
	w.propose(1, "only the second follower has this")
	w.deliver()
	leader.paused, w.drop = true, nil
	p := DefaultParams()
	w.run(p.SupportDuration + p.CampaignRank/2)
	if got := w.leader(1); got != second {
		t.Errorf("node %d leads, want node %d", got.id, second.id)
	}
}

// TestStoppingNodesKeepTheirLeader checks that nodes that shut down together do not pass a
// leadership back and forth (L91).
func TestStoppingNodesKeepTheirLeader(t *testing.T) { stoppingNodesKeepTheirLeader(t) }

func stoppingNodesKeepTheirLeader(t testing.TB) {
	w, leader, first, second := beforeFailover(t)
	term := leader.set.Group(1).Term()
	stop := func(nodes ...*machine) (left int) {
		for range 10 {
			left = 0
			for _, m := range nodes {
				left += m.set.Stop()
			}
			w.run(20 * time.Millisecond)
		}
		return left
	}
	stop(first)
	if err := leader.set.Group(1).Transfer(first.set.Group(1).replica); err == nil {
		t.Fatal("a transfer to a stopping node was accepted")
	}
	if left := stop(first, leader); left != 0 || w.leader(1) != second {
		t.Fatalf("node %d leads and %d transfers are left, want node %d and none", w.leader(1).id, left, second.id)
	}
	left := stop(first, leader, second)
	if got := second.set.Group(1).Term(); left != 0 || got != term+1 {
		t.Errorf("term %d and %d transfers left, want term %d and none", got, left, term+1)
	}
}

// TestStopOutlastsAFailedTransfer checks that a node is not ready to stop between the term of a
// failed transfer and the next term, which it wins (L91).
func TestStopOutlastsAFailedTransfer(t *testing.T) {
	w, leader, _, _ := beforeFailover(t)
	term := leader.set.Group(1).Term()
	w.drop = func(_ kv.NodeID, m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgTimeoutNow && m.GetTerm() == uint64(term)
	}
	stopNode(t, leader)
	w.run(200 * time.Millisecond)
	if w.leader(1) == leader {
		t.Error("the node leads again after it was ready to stop")
	}
}

// TestStopWaitsForARestartedSuccessor checks that a leader keeps accepting writes while all its
// followers would ignore a transfer (L91).
func TestStopWaitsForARestartedSuccessor(t *testing.T) { stopWaitsForARestartedSuccessor(t) }

func stopWaitsForARestartedSuccessor(t testing.TB) {
	w, leader, first, second := beforeFailover(t)
	g := leader.set.Group(1)
	term, until := g.Term(), w.now+300*ms
	for _, m := range []*machine{first, second} {
		m.set.timers.refuseUntil, leader.set.support.pair(m.id).refusesUntil = until, until
	}
	if left := leader.set.Stop(); left != 1 || g.HandsOver() {
		t.Fatalf("%d transfers left, started: %t; want one that has not started", left, g.HandsOver())
	}
	stopNode(t, leader)
	if w.leader(1) == leader || g.Term() != term+1 {
		t.Errorf("node %d leads in term %d, want another node than %d in term %d", w.leader(1).id, g.Term(), leader.id, term+1)
	}
}

// TestStopDoesNotWaitWithoutAQuorum checks that an election does not delay a shutdown if the
// remaining voters could not keep a leader (L91).
func TestStopDoesNotWaitWithoutAQuorum(t *testing.T) {
	for name, lose := range map[string]func(*machine){
		"down":     func(m *machine) { m.paused = true },
		"stopping": func(m *machine) { m.set.Stop() },
		"full":     func(m *machine) { m.set.DiskSlow(true) },
	} {
		w, leader, first, _ := beforeFailover(t)
		w.drop = func(kv.NodeID, *raftpb.Message) bool { return true }
		leader.set.Group(1).StepDown()
		before := leader.set.Stop()
		lose(first)
		w.run(2 * DefaultParams().SupportDuration)
		if after := leader.set.Stop(); before != 1 || after != 0 {
			t.Errorf("the node waits for %d elections, and for %d once a voter is %s; want 1 and 0", before, after, name)
		}
	}
}

// stopNode runs the world until m is ready to stop.
func stopNode(t testing.TB, m *machine) {
	t.Helper()
	for end := m.w.now.Add(10 * time.Second); m.set.Stop() > 0; m.w.run(5 * time.Millisecond) {
		if m.w.now > end {
			t.Fatal("the node never becomes ready to stop")
		}
	}
}

// transferBeforeApply starts a transfer to a successor whose applier has stopped before a
// configuration change. Raft does not let it campaign until it has applied that change.
func transferBeforeApply(t testing.TB) (w *world, successor *machine) {
	w, leader, successor, _ := beforeFailover(t)
	g := leader.set.Group(1)
	successor.full = true
	leader.changes(Freeze(g.Descriptor(), 0))
	w.run(50 * time.Millisecond)
	if err := g.Transfer(successor.set.Group(1).Replica()); err != nil {
		t.Fatal(err)
	}
	w.run(150 * time.Millisecond)
	if w.leader(1) != leader {
		t.Fatal("the successor took over before it had applied the change")
	}
	return w, successor
}

// TestTransferAwaitsTheApplier checks that a successor takes over as soon as it may campaign (L37).
func TestTransferAwaitsTheApplier(t *testing.T) { transferAwaitsTheApplier(t) }

func transferAwaitsTheApplier(t testing.TB) {
	w, successor := transferBeforeApply(t)
	successor.full = false
	w.run(50 * time.Millisecond)
	if w.leader(1) != successor {
		t.Error("the successor did not take over after it had applied the change")
	}
}

// TestStopEndsAWaitingTransfer checks that a node does not take over once it is ready to stop
// (L91).
func TestStopEndsAWaitingTransfer(t *testing.T) {
	w, successor := transferBeforeApply(t)
	stopNode(t, successor)
	successor.full = false
	w.run(50 * time.Millisecond)
	if w.leader(1) == successor {
		t.Error("the node leads after it was ready to stop")
	}
}

// TestFormerLeaderAwaitsItsSuccessor delays the votes for a busy successor. The former leader must
// not win the leadership back in the meantime (L33).
func TestFormerLeaderAwaitsItsSuccessor(t *testing.T) { formerLeaderAwaitsItsSuccessor(t) }

func formerLeaderAwaitsItsSuccessor(t testing.TB) {
	w, leader, successor, _ := beforeFailover(t)
	transferWithLateMessages(t, w, leader, successor, false)
}

// TestFormerLeaderAwaitsADistantSuccessor also delays the successor's messages to the leader, which
// therefore learns of the new term from the third voter.
func TestFormerLeaderAwaitsADistantSuccessor(t *testing.T) { formerLeaderAwaitsADistantSuccessor(t) }

func formerLeaderAwaitsADistantSuccessor(t testing.TB) {
	w, leader, successor, _ := beforeFailover(t)
	transferWithLateMessages(t, w, leader, successor, true)
}

// TestLateVoteRequestIsForgotten lets a rival's vote request reach the winner of the same term. That
// vote is long over when the leader transfers its leadership.
func TestLateVoteRequestIsForgotten(t *testing.T) {
	w, leader, successor, rival := beforeFailover(t)
	g := leader.set.Group(1)
	term := uint64(g.status.term)
	rival.Send(leader.id, Frame{Partition: 1, Message: &raftpb.Message{
		Type: new(raftpb.MsgVote), From: new(uint64(rival.id)), To: new(uint64(leader.id)),
		Term: &term, LogTerm: &term, Index: new(uint64(g.log.view.LastIndex())),
	}})
	w.run(3 * time.Second)
	transferWithLateMessages(t, w, leader, successor, true)
}

func transferWithLateMessages(t testing.TB, w *world, leader, successor *machine, alsoToLeader bool) {
	var delayed []*raftpb.Message
	w.drop = func(to kv.NodeID, m *raftpb.Message) bool {
		late := to == successor.id && m.GetType() != raftpb.MsgTimeoutNow ||
			alsoToLeader && to == leader.id && kv.NodeID(m.GetFrom()) == successor.id
		if late {
			delayed = append(delayed, m)
		}
		return late
	}
	if err := leader.set.Group(1).Transfer(successor.set.Group(1).Replica()); err != nil {
		t.Fatal(err)
	}
	w.run(leader.set.params.CandidateRetry - 10*time.Millisecond)
	w.drop = nil
	for _, m := range delayed {
		w.nodes[m.GetFrom()-1].Send(kv.NodeID(m.GetTo()), Frame{Partition: 1, Message: m})
	}
	w.run(time.Second)
	if w.leader(1) != successor {
		t.Error("the successor does not lead")
	}
}
