package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// A busy leader proposes stepEntries entries in each step of the world. A tick lasts two steps.
const (
	step        = 5 * time.Millisecond
	stepEntries = 3
)

// busyWorld is a world in which partition 1 is under steady load.
type busyWorld struct {
	*world
	lead      *machine
	group     *Group
	followers []*machine // in the order in which they would campaign
	proposed  []string
	padding   string            // added to each entry
	appends   map[kv.NodeID]int // appends with entries that each node was sent during the last load
}

// newBusyWorld returns a world whose leader has begun to defer the entries for its spares.
func newBusyWorld(t testing.TB, voters int) *busyWorld {
	w := &busyWorld{world: newWorld(t, voters), followers: make([]*machine, voters-1), appends: map[kv.NodeID]int{}}
	w.open(1, voters)
	w.run(3 * time.Second)
	w.lead = w.leader(1)
	w.group = w.lead.set.Group(1)
	for _, m := range w.nodes {
		if m != w.lead {
			w.followers[w.group.elect.rankOf(kv.ReplicaID(m.id), w.lead.id)] = m
		}
	}
	w.drop = func(to kv.NodeID, m *raftpb.Message) bool {
		for i, e := range m.GetEntries() {
			if e.GetIndex() != m.GetIndex()+uint64(i)+1 {
				t.Errorf("entry %d of an append after index %d has index %d", i, m.GetIndex(), e.GetIndex())
			}
		}
		w.appends[to] += min(len(m.GetEntries()), 1)
		return false
	}
	w.load(100*time.Millisecond, nil)
	return w
}

// burst proposes the entries of one step, and reports whether all were committed without delay.
func (w *busyWorld) burst() bool {
	for range stepEntries {
		w.proposed = append(w.proposed, fmt.Sprint(len(w.proposed), w.padding))
		w.propose(1, w.proposed[len(w.proposed)-1])
		w.deliver()
		w.deliver()
	}
	return w.group.Commit() == w.group.LastProposed()
}

// load keeps the leader busy, and returns for how long commits were delayed. It calls fault, if
// set, before each step.
func (w *busyWorld) load(d time.Duration, fault func()) (delayed time.Duration) {
	clear(w.appends)
	for range d / step {
		if fault != nil {
			fault()
		}
		if !w.burst() {
			delayed += step
		}
		w.run(step)
	}
	return delayed
}

// leaveSpareBehind proposes entries that the last follower does not get yet.
func (w *busyWorld) leaveSpareBehind() (spare *machine) {
	w.burst()
	spare = w.followers[len(w.followers)-1]
	if spare.set.Group(1).LastIndex() >= w.group.Commit() {
		w.t.Fatal("the last follower has all committed entries")
	}
	return spare
}

func (w *busyWorld) wantAllApplied() {
	w.t.Helper()
	w.run(time.Second)
	w.wantApplied(1, w.proposed...)
}

// TestSparesGetOneAppendPerTick checks that only the quorum gets each entry at once, and that the
// spares have applied everything one tick later (L136).
func TestSparesGetOneAppendPerTick(t *testing.T) {
	for _, voters := range []int{2, 3, 4, 5} {
		w := newBusyWorld(t, voters)
		if delayed := w.load(time.Second, nil); delayed != 0 {
			t.Errorf("%d voters: commits were delayed for %s", voters, delayed)
		}
		for rank, m := range w.followers {
			want := 100
			if rank < voters/2 {
				want = int(time.Second/step) * stepEntries
			}
			if got := w.appends[m.id]; got != want {
				t.Errorf("%d voters: follower %d got %d appends, want %d", voters, rank, got, want)
			}
		}
		w.run(2 * step)
		w.wantApplied(1, w.proposed...)
	}
}

// TestOccasionalEntriesGoToAll checks that a leader that is no longer busy defers no entry (L137).
func TestOccasionalEntriesGoToAll(t *testing.T) {
	w := newBusyWorld(t, 3)
	w.run(50 * time.Millisecond)
	for i := range 10 {
		w.propose(1, "alone")
		w.deliver()
		if got := w.followers[1].set.Group(1).LastIndex(); got != w.group.LastIndex() {
			t.Fatalf("entry %d was deferred", i)
		}
		w.run(2 * step)
	}
}

// TestFailingFollowerDelaysCommitsOnce checks that the leader stops relying on a follower (L137).
func TestFailingFollowerDelaysCommitsOnce(t *testing.T) { failingFollowerDelaysCommitsOnce(t) }

func failingFollowerDelaysCommitsOnce(t testing.TB) {
	stalls := func(every, lasts kv.Instant) func(*machine) {
		return func(m *machine) {
			if m.w.now%every == 0 {
				m.diskBusyUntil = m.w.now + lasts
			}
		}
	}
	for name, fault := range map[string]func(*machine){
		"frozen":       func(m *machine) { m.paused = true },
		"unheard":      func(m *machine) { m.w.cut[[2]kv.NodeID{m.id, m.set.Group(1).LeaderNode()}] = true },
		"slower disk":  stalls(5*ms, 5*ms),
		"slow disk":    stalls(50*ms, 50*ms),
		"erratic disk": stalls(500*ms, 30*ms),
	} {
		w := newBusyWorld(t, 3)
		first := w.followers[0]
		// After 2 s, a leader that does not hear a follower would hand over (L118).
		if delayed := w.load(1800*time.Millisecond, func() { fault(first) }); delayed == 0 || delayed > 2*step {
			t.Errorf("%s: commits were delayed for %s, want up to one tick", name, delayed)
		}
		first.paused = false
		w.isolate(first.id, false)
		w.load(lateMemory+time.Second, nil)
		w.leaveSpareBehind()
		w.wantAllApplied()
	}
}

// TestSlowDisksEndThrift checks that the first responses count if all followers are late (L137).
func TestSlowDisksEndThrift(t *testing.T) {
	w := newBusyWorld(t, 3)
	slow := func() {
		for _, m := range w.followers {
			if w.now >= m.diskBusyUntil {
				m.diskBusyUntil = w.now + 30*ms
			}
		}
	}
	w.load(100*time.Millisecond, slow)
	w.load(time.Second, slow)
	if first, second := w.appends[w.followers[0].id], w.appends[w.followers[1].id]; first != second {
		t.Errorf("the followers got %d and %d appends", first, second)
	}
}

// TestFollowersCommitWithoutTheLeadersDisk checks that a spare completes the quorum at the next
// tick. The leader could not respond any sooner, because it applies only entries that it has
// written.
func TestFollowersCommitWithoutTheLeadersDisk(t *testing.T) {
	w := newBusyWorld(t, 3)
	w.lead.diskBusyUntil = w.now + 100*ms
	w.load(2*step, nil)
	if got, want := w.group.Commit(), w.group.LastProposed(); got != want || w.group.LastIndex() == want {
		t.Errorf("index %d of %d is committed, and the leader has written %d", got, want, w.group.LastIndex())
	}
	w.wantAllApplied()
}

// TestSuccessorIsNoSpare checks that the first campaign after the loss of a busy leader wins
// (L136).
func TestSuccessorIsNoSpare(t *testing.T) { successorIsNoSpare(t) }

func successorIsNoSpare(t testing.TB) {
	for _, voters := range []int{3, 5} {
		w := newBusyWorld(t, voters)
		for w.lead.set.timers.heartbeatAt != w.now {
			w.load(step, nil)
		}
		w.leaveSpareBehind()
		w.lead.paused = true
		p := DefaultParams()
		w.run(p.SupportDuration + p.CampaignWait + p.CampaignJitter + step)
		if got := w.leader(1); got != w.followers[0] {
			t.Errorf("%d voters: node %d leads, want node %d", voters, got.id, w.followers[0].id)
		}
		w.lead.paused = false
		w.wantAllApplied()
	}
}

// TestTransferToASpareNeedsNoTick checks that a transfer sends the deferred entries first (L137).
func TestTransferToASpareNeedsNoTick(t *testing.T) {
	w := newBusyWorld(t, 3)
	spare := w.leaveSpareBehind()
	if err := w.group.Transfer(kv.ReplicaID(spare.id)); err != nil {
		t.Fatal(err)
	}
	w.lead.turn()
	for range 8 {
		w.deliver()
	}
	if got := w.leader(1); got != spare {
		t.Errorf("node %d leads, want node %d", got.id, spare.id)
	}
	w.wantAllApplied()
}

// TestConfigurationChangeNeedsNoTick checks that a change reaches the spares at once, and that the
// leader defers no entries for a learner (L137).
func TestConfigurationChangeNeedsNoTick(t *testing.T) {
	w := newBusyWorld(t, 3)
	spare := w.leaveSpareBehind()
	if err := w.group.ProposeConf(Swap(0, kv.ReplicaID(spare.id), w.group.Descriptor())); err != nil {
		t.Fatal(err)
	}
	w.lead.turn()
	w.deliver()
	if got, want := spare.set.Group(1).LastIndex(), w.group.LastIndex(); got != want {
		t.Errorf("the spare's log ends at %d, want %d", got, want)
	}
	w.run(100 * time.Millisecond)
	w.load(time.Second, nil)
	if voter, learner := w.appends[w.followers[0].id], w.appends[spare.id]; voter != learner {
		t.Errorf("the voter got %d appends and the learner %d", voter, learner)
	}
	w.wantAllApplied()
}

// TestOnlyConsecutiveAppendsMerge checks that Raft may go back while an append is deferred (L136).
func TestOnlyConsecutiveAppendsMerge(t *testing.T) { onlyConsecutiveAppendsMerge(t) }

func onlyConsecutiveAppendsMerge(t testing.TB) {
	w := newBusyWorld(t, 3)
	w.lead.set.PeerLost(w.leaveSpareBehind().id)
	w.load(100*time.Millisecond, nil)
	w.wantAllApplied()
}

// TestDeferredEntriesAreBounded checks that a spare falls behind by a limited size and number of
// entries, even if no tick comes (L136).
func TestDeferredEntriesAreBounded(t *testing.T) {
	for size, most := range map[int]kv.LogIndex{1: inflightMessagesDefault / 4, mergedBytesMax / 4: 4} {
		w := newBusyWorld(t, 3)
		w.padding = strings.Repeat("x", size)
		spare := w.leaveSpareBehind().set.Group(1)
		for range most {
			w.burst()
			if behind := w.group.LastIndex() - spare.LastIndex(); behind >= most {
				t.Fatalf("%d entries of %d bytes are deferred", behind, size)
			}
		}
	}
}
