package replication

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// TestLaggingWinnerPassesOn checks that a node whose applier lags keeps a leadership only if the
// other voters lag too, and that it accepts leaderships once it has caught up (L9).
func TestLaggingWinnerPassesOn(t *testing.T) {
	for _, bothLag := range []bool{false, true} {
		w, leader, first, second := beforeFailover(t)
		first.full, second.full = true, bothLag
		w.propose(1, "backlog")
		w.run(2 * applyLagMax)
		if !bothLag && leader.set.Group(1).Transfer(first.set.Group(1).Replica()) == nil {
			t.Fatal("a transfer to the lagging node has begun, although the other voter is ready")
		}
		term := leader.set.Group(1).Term()
		leader.paused = true
		w.run(2 * DefaultParams().SupportDuration)
		if g := first.set.Group(1); bothLag && (!g.Leads() || g.Term() != term+1) {
			t.Error("the leadership was passed to another lagging node")
		} else if !bothLag && !second.set.Group(1).Serves() {
			t.Error("the node that has applied the log does not serve")
		}
		first.full = false
		if w.run(3 * applyLagMax); first.set.Health().Lagging || len(first.set.backlog.pending) > 0 {
			t.Error("the node still counts as lagging")
		}
	}
}

// TestStopPrefersLagToAMissingLog checks that a voter that lags outranks one that cannot be
// elected.
func TestStopPrefersLagToAMissingLog(t *testing.T) {
	w, leader, laggard, behind := beforeFailover(t)
	leader.set.flow.InflightBytesMax = 100 // stands for 8 MiB, or for a snapshot in progress
	w.drop = func(to kv.NodeID, m *raftpb.Message) bool { return to == behind.id && len(m.GetEntries()) > 0 }
	laggard.full = true
	w.propose(1, strings.Repeat("x", 1000))
	w.run(2 * applyLagMax)
	tr := &leader.set.Group(1).lead.transfer
	if !laggard.set.Health().Lagging || tr.checkSuccessor(kv.ReplicaID(behind.id)) == nil {
		t.Fatal("the voters do not have the intended drawbacks")
	}
	if best := tr.bestSuccessor(); best != kv.ReplicaID(laggard.id) {
		t.Errorf("the successor is replica %d, which lacks the log; want %d", best, laggard.id)
	}
	stopNode(t, leader)
}

func TestStopPrefersLagToAFullDisk(t *testing.T) {
	w, leader, laggard, blocked := beforeFailover(t)
	laggard.full = true
	w.propose(1, "backlog")
	w.run(2 * applyLagMax)
	blocked.set.DiskSlow(true)
	w.run(200 * time.Millisecond)
	if best := leader.set.Group(1).lead.transfer.bestSuccessor(); best != kv.ReplicaID(laggard.id) {
		t.Errorf("the successor is replica %d, whose disk is full; want %d", best, laggard.id)
	}
}

// TestSteadyLagAllowsATransfer checks that a leader can be drained although all its followers keep
// applying 1.5 s late.
func TestSteadyLagAllowsATransfer(t *testing.T) {
	w, leader, first, second := beforeFailover(t)
	first.full, second.full = true, true
	var late [][]func()
	var last *kv.Error
	for step := range 600 {
		w.propose(1, "load")
		w.run(100 * time.Millisecond)
		var batch []func()
		for _, m := range []*machine{first, second} {
			batch, m.applies = append(batch, m.applies...), nil
		}
		if late = append(late, batch); len(late) > 15 {
			for _, apply := range late[0] {
				apply()
			}
			late = late[1:]
		}
		if step < 30 {
			continue
		}
		for _, m := range []*machine{first, second} {
			if last = leader.set.Group(1).Transfer(kv.ReplicaID(m.id)); last == nil {
				return
			}
		}
	}
	t.Errorf("every transfer was refused for 57 s: %v", last)
}

// TestEqualLagCausesNoTransfer makes all voters begin to lag at once, before any of them has
// reported it.
func TestEqualLagCausesNoTransfer(t *testing.T) {
	w, leader, first, _ := beforeFailover(t)
	for _, m := range w.nodes {
		m.full = true
	}
	w.propose(1, "takes every replica seconds to apply")
	w.run(100 * time.Millisecond)
	if err := leader.set.Group(1).Transfer(kv.ReplicaID(first.id)); err != nil {
		t.Fatal(err)
	}
	w.run(100 * time.Millisecond)
	if w.leader(1) != first {
		t.Fatal("the transfer has not completed")
	}
	term := first.set.Group(1).Term()
	w.run(3 * applyLagMax)
	if got := w.leader(1).set.Group(1).Term(); got != term {
		t.Errorf("%d more elections among voters that lag equally", got-term)
	}
}

// stalledLog never completes an append.
type stalledLog struct{ *machine }

func (stalledLog) Append(*Append) {}

func TestSlowSyncIsNoLag(t *testing.T) {
	w, _, first, _ := beforeFailover(t)
	first.full = true // for 40 ms, like a follower's deferred applies
	w.propose(1, "a")
	w.run(20 * time.Millisecond)
	first.set.env = stalledLog{first}
	w.propose(1, "b")
	w.run(20 * time.Millisecond)
	first.full = false
	w.run(1500 * time.Millisecond)
	if g := first.set.Group(1); first.set.Health().Lagging {
		t.Errorf("lagging with %d applies queued: applied %d, durable %d, committed %d", len(first.applies), g.Applied(), g.LastIndex(), g.Commit())
	}
}
