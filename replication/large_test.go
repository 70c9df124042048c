package replication

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// TestLargeEntries checks that an entry that is proposed with a placeholder has its data, at the
// right index, in the logs of all nodes.
func TestLargeEntries(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	m := w.leader(1)
	g, want := m.set.Group(1), []string{"before", strings.Repeat("a", 3<<20), "between", strings.Repeat("b", 2<<20), "after"}
	for _, s := range want {
		if err := g.Propose([]byte(s)); err != nil {
			t.Fatal(err)
		}
	}
	if err := g.Propose(make([]byte, DefaultFlow().UncommittedBytesMax)); err == nil {
		t.Error("the requests in flight exceed the limit")
	}
	m.turn()
	w.run(time.Second)
	for _, m := range w.nodes {
		if got := strings.Join(m.applied[1], "/"); got != strings.Join(want, "/") {
			t.Errorf("node %d applied %d bytes, want %d, or other ones", m.id, len(got), len(strings.Join(want, "/")))
		}
		if left := m.set.Group(1).log.large.kept; len(left) > 0 {
			t.Errorf("node %d keeps %d entries that are applied", m.id, len(left))
		}
	}
}

// TestLargeAppendsAreSentOnce checks that a follower that Raft is probing gets no duplicates of a
// large append in flight.
func TestLargeAppendsAreSentOnce(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	m := w.leader(1)
	g := m.set.Group(1)
	to := m.id%3 + 1
	w.cut[[2]kv.NodeID{m.id, to}] = true
	w.propose(1, strings.Repeat("a", 8<<20))
	w.run(time.Second)
	if n := len(g.lead.appends.large.inflight); n != 1 {
		t.Errorf("%d appends are on their way, want the one that is not acknowledged", n)
	}
	w.cut[[2]kv.NodeID{m.id, to}] = false
	m.set.PeerLost(to) // the append was lost, so it is resent immediately
	w.run(time.Second)
	if got := len(w.nodes[to-1].applied[1]); got != 1 {
		t.Errorf("the follower has applied %d entries", got)
	}
}

// TestALargeAppendThatWasDroppedIsSentAgain checks that a lost large append is resent once, as soon
// as the follower rejects a later append.
func TestALargeAppendThatWasDroppedIsSentAgain(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	to := w.leader(1).id%3 + 1
	sent := 0
	w.drop = func(n kv.NodeID, m *raftpb.Message) bool {
		if n != to || m.GetType() != raftpb.MsgApp || len(m.GetEntries()) == 0 || len(m.GetEntries()[0].GetData()) < 8<<20 {
			return false
		}
		sent++
		return sent == 1
	}
	large := strings.Repeat("a", 8<<20)
	w.propose(1, large)
	w.propose(1, "b")
	w.propose(1, "c")
	w.run(500 * time.Millisecond) // ExtraTimeout is 2 s
	if got := strings.Join(w.nodes[to-1].applied[1], ""); got != large+"bc" {
		t.Errorf("the follower has applied %d bytes", len(got))
	}
	if sent != 2 {
		t.Errorf("the large append was sent %d times, want 2", sent)
	}
}

// TestLargeAppendsToASlowFollowerAreBounded checks that a slow follower gets no further large
// appends until it acknowledges, and then gets each remaining one once.
func TestLargeAppendsToASlowFollowerAreBounded(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	m := w.leader(1)
	slow, sent := m.id%3+1, 0
	w.drop = func(n kv.NodeID, m *raftpb.Message) bool {
		for _, e := range m.GetEntries() {
			if n == slow && len(e.GetData()) > 1<<20 {
				sent++
			}
		}
		return false
	}
	w.cut[[2]kv.NodeID{slow, m.id}] = true // its responses are held back
	const size, count = 6 << 20, 6
	for i := range count {
		w.propose(1, strings.Repeat(string(rune('a'+i)), size))
		w.propose(1, "-")
		w.run(50 * time.Millisecond)
	}
	if got := len(m.applied[1]); got != 2*count {
		t.Fatalf("the others have committed %d entries, want %d", got, 2*count)
	}
	if sent != 2 {
		t.Errorf("%d large appends were sent, want 2: InflightBytesMax is reached", sent)
	}
	w.cut[[2]kv.NodeID{slow, m.id}] = false
	w.run(500 * time.Millisecond)
	if got := strings.Join(w.nodes[slow-1].applied[1], ""); got != strings.Join(m.applied[1], "") {
		t.Errorf("the slow follower has applied %d bytes, want %d, or other ones", len(got), count*(size+1))
	}
	if sent != count {
		t.Errorf("%d large appends were sent, want %d", sent, count)
	}
	if left := len(m.set.Group(1).lead.appends.large.inflight) + len(m.set.Group(1).lead.appends.large.pauses); left > 0 {
		t.Errorf("%d records of appends in flight are left", left)
	}
}

// TestALostAppendIsFoundInAPause checks that the empty appends to a paused follower reveal that it
// has missed an earlier large append.
func TestALostAppendIsFoundInAPause(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	m := w.leader(1)
	to, lost := m.id%3+1, false
	w.drop = func(n kv.NodeID, m *raftpb.Message) bool {
		if lost || n != to || len(m.GetEntries()) == 0 {
			return false
		}
		lost = true
		return true
	}
	w.propose(1, strings.Repeat("a", 9<<20))
	w.propose(1, strings.Repeat("b", 9<<20))
	w.run(500 * time.Millisecond) // ExtraTimeout is above 2 s
	if got := strings.Join(w.nodes[to-1].applied[1], ""); !lost || len(got) != 18<<20 {
		t.Errorf("the follower has applied %d bytes, want %d", len(got), 18<<20)
	}
}

// TestLargeEntriesKeptAreBounded checks that a replica whose applier has stopped keeps only a
// bounded amount of large entries in memory.
func TestLargeEntriesKeptAreBounded(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	slow := w.nodes[w.leader(1).id%3]
	slow.full = true
	const size, count = 6 << 20, 8
	for i := range count {
		w.propose(1, strings.Repeat(string(rune('a'+i)), size))
		w.run(50 * time.Millisecond)
	}
	g := slow.set.Group(1)
	if behind := int(g.LastIndex() - g.Applied()); behind < count {
		t.Fatalf("the slow replica has %d entries to apply, want %d", behind, count)
	}
	if kept := len(g.log.large.kept); kept != 2 {
		t.Errorf("it keeps %d entries of %d MiB, want 2 within ApplyBytesMax", kept, size>>20)
	}
	slow.full = false
	w.run(time.Second)
	if got := strings.Join(slow.applied[1], ""); got != strings.Join(w.leader(1).applied[1], "") || len(got) != count*size {
		t.Errorf("it has applied %d bytes, want %d, or other ones", len(got), count*size)
	}
}

// TestLargeEntriesOverwritten checks that overwritten large entries are dropped from memory.
func TestLargeEntriesOverwritten(t *testing.T) {
	w := newWorld(t, 1)
	w.open(1, 1)
	l := w.nodes[0].set.Group(1).log
	large := func(index kv.LogIndex) *wal.Append {
		return &wal.Append{Entries: []wal.Entry{{Index: index, Data: make([]byte, 2<<20)}}}
	}
	for _, index := range []kv.LogIndex{5, 6, 7, 6} {
		l.keepLarge(large(index), []wal.Position{{Segment: 1, Offset: uint32(index)}})
	}
	if k := l.large.kept; len(k) != 2 || k[0].entry.Index != 5 || k[1].entry.Index != 6 {
		t.Errorf("%d entries are kept, want those at 5 and 6", len(k))
	}
}

// A leader keeps its place while it applies a large entry, behind which Raft reports no commits. It
// still hands over if that never ends.
func TestLargeEntriesGetTimeToBeApplied(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	m := w.leader(1)
	m.full = true
	w.propose(1, strings.Repeat("a", int(DefaultFlow().ApplyBytesMax)))
	w.run(time.Second)
	w.propose(1, "behind")
	if w.run(10 * time.Second); w.leader(1) != m {
		t.Error("the leader has handed over within 10 s")
	}
	if w.run(15 * time.Second); w.leader(1) == m {
		t.Error("the leader has not handed over after 25 s")
	}
}
