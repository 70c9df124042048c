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
	for leader.set.clock.heartbeatAt != w.now {
		w.run(5 * time.Millisecond)
	}
	first, second = w.nodes[leader.id%3], w.nodes[(leader.id+1)%3]
	if first.set.Group(1).rank(leader.id) != 0 {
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
