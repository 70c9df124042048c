package replication

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// confirmedWorld returns a cluster with one partition, whose leader has heard responses to inquiries
// from all followers and has gone to sleep.
func confirmedWorld(t testing.TB, nodes int) (*world, *machine, *Group) {
	w := newWorld(t, nodes)
	w.open(1, nodes)
	w.run(3 * time.Second)
	m := w.leader(1)
	m.set.leases = false
	g := m.set.Group(1)
	g.Poll()
	w.run(time.Second)
	m.inquiries = 0
	return w, m, g
}

func TestConfirmationAsksOnlyAMajority(t *testing.T) {
	for _, nodes := range []int{2, 3, 5} {
		w, m, g := confirmedWorld(t, nodes)
		m.observed = 77
		round, _ := g.Confirm()
		if again, _ := g.Confirm(); again != round || g.Confirmed().Seq >= round {
			t.Fatalf("rounds %d and %d were requested, and %d is confirmed", round, again, g.Confirmed().Seq)
		}
		w.run(5 * time.Millisecond)
		if got := g.Confirmed(); m.confirmed[1] != round || got != (Round{Seq: round, Observed: 77}) {
			t.Errorf("%d nodes: round %d was reported and %+v is confirmed, want %d", nodes, m.confirmed[1], got, round)
		}
		if m.inquiries != nodes/2 || !g.Asleep() {
			t.Errorf("%d nodes: %d inquiries were sent; asleep: %v", nodes, m.inquiries, g.Asleep())
		}
	}
}

func TestOneExchangeConfirmsAllPartitions(t *testing.T) {
	const partitions = 12
	w, m, _ := confirmedWorld(t, 3)
	for p := kv.PartitionID(2); p <= partitions; p++ {
		w.open(p, 3)
	}
	w.run(3 * time.Second)
	var led []*Group
	for _, g := range m.set.Groups() {
		if _, ok := g.Confirm(); ok {
			led = append(led, g)
		}
	}
	w.run(5 * time.Millisecond)
	if len(led) < 2 || len(m.confirmed) != len(led) || m.inquiries != 1 {
		t.Errorf("%d of %d leaders were confirmed with %d inquiries", len(m.confirmed), len(led), m.inquiries)
	}
}

// TestConfirmationWithoutResponses covers lost inquiries, and peers that do not know them.
func TestConfirmationWithoutResponses(t *testing.T) {
	w, m, g := confirmedWorld(t, 3)
	w.dropInquiries = true
	for _, wait := range []time.Duration{50 * time.Millisecond, 50 * time.Millisecond, 5 * time.Millisecond} {
		round, _ := g.Confirm()
		w.run(wait)
		if m.confirmed[1] != round {
			t.Fatalf("round %d is confirmed after %v, want %d", m.confirmed[1], wait, round)
		}
	}
	w.dropInquiries = false
	w.run(time.Second)
	g.Confirm()
	w.run(time.Second)
	round, _ := g.Confirm()
	w.run(5 * time.Millisecond)
	if m.confirmed[1] != round || !g.Asleep() {
		t.Errorf("the exchanges did not resume: round %d is confirmed, want %d; asleep: %v", m.confirmed[1], round, g.Asleep())
	}
}

// TestReplacedLeaderIsNotConfirmed resumes a leader whose clock has stood still while the others
// elected a successor. Its promises look valid, and its followers soon make new ones.
func TestReplacedLeaderIsNotConfirmed(t *testing.T) {
	w, m, g := confirmedWorld(t, 3)
	follower := w.nodes[int(m.id)%3]
	if !g.ConfirmedBy(follower.id, follower.set.Epoch(m.id)) {
		t.Error("a bound follower does not confirm its leader")
	}
	m.paused = true
	w.run(2 * time.Second)
	if g.LeaseUntil() <= m.now {
		t.Fatal("the lease has expired on a clock that stood still")
	}
	for _, other := range w.nodes {
		if other == m {
			continue
		}
		other.set.Heartbeat(m.id, Heartbeat{Incarnation: 1, Sent: m.now})
		round, _ := g.Confirm()
		m.set.ConfirmLeaders(0)
		epoch := other.set.Epoch(m.id)
		m.set.InquiryResponse(other.id, Inquiry{Incarnation: 1, Round: Round{Seq: round}, Epoch: epoch})
		if g.Confirmed().Seq >= round || g.ConfirmedBy(other.id, epoch) {
			t.Errorf("node %d has confirmed a replaced leader", other.id)
		}
	}
	if _, ok := g.Guard(); ok {
		t.Error("a lease is used without Options.Leases")
	}
}

// TestTransferEndsInquiries lets a transfer succeed without the leader's knowledge. Its followers have
// voted within their epochs, so their responses prove nothing.
func TestTransferEndsInquiries(t *testing.T) { transferEndsInquiries(t) }

func transferEndsInquiries(t testing.TB) {
	w, m, g := confirmedWorld(t, 3)
	successor := w.nodes[int(m.id)%3].set.Group(1)
	w.drop = func(to kv.NodeID, _ *raftpb.Message) bool { return to == m.id }
	if err := g.Transfer(successor.Replica()); err != nil {
		t.Fatal(err)
	}
	w.run(100 * time.Millisecond)
	round, ok := g.Confirm()
	if !ok || !successor.Leads() {
		t.Fatalf("the old leader serves: %t; its successor leads: %t", ok, successor.Leads())
	}
	w.run(100 * time.Millisecond)
	if m.confirmed[1] >= round {
		t.Error("a replaced leader was confirmed")
	}
}

// TestOldConfigurationKeepsTheBinding has a follower apply an entry that once made its present leader
// a learner. That leader counts on the follower, which must therefore not become free to vote.
func TestOldConfigurationKeepsTheBinding(t *testing.T) { oldConfigurationKeepsTheBinding(t) }

func oldConfigurationKeepsTheBinding(t testing.TB) {
	w, lead := withLearner(t)
	late, demoted := w.nodes[int(lead.id)%3], (lead.id+1)%3+1
	w.isolate(late.id, true)
	lead.changes(Swap(4, kv.ReplicaID(demoted), lead.next()))
	w.run(time.Second)
	lead.changes(Swap(kv.ReplicaID(demoted), 4, lead.next()))
	w.run(time.Second)
	if err := lead.set.Group(1).Transfer(kv.ReplicaID(demoted)); err != nil {
		t.Fatal(err)
	}
	w.run(time.Second)
	// No message follows the entries, because it would bind the follower again.
	g, leader := late.set.Group(1), w.nodes[demoted-1].set.Group(1)
	w.drop = func(to kv.NodeID, _ *raftpb.Message) bool {
		return to == late.id && g.Descriptor().Generation == leader.Descriptor().Generation
	}
	w.isolate(late.id, false)
	for i := 0; i < 200 && g.Applied() < leader.Commit(); i++ {
		w.run(5 * time.Millisecond)
	}
	if !leader.Leads() || g.Applied() < leader.Commit() {
		t.Fatal("the follower has not caught up with the new leader")
	}
	if !g.bound() {
		t.Error("the follower may vote against a leader that counts on it")
	}
}
