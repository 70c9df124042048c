package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// damaged is a machine that can read only cached entries, and that records the replicas that stop.
type damaged struct {
	*machine
	stopped map[kv.PartitionID]error
}

func (d *damaged) ReadEntry(p wal.Position, _ *wal.Entry) error {
	return kv.Errorf(kv.Corruption, "the block at offset %d fails its checksum", p.Offset)
}

func (d *damaged) Faulty(g *Group, err error) {
	if d.stopped[g.Partition()] != nil {
		d.w.t.Errorf("partition %d is reported twice: %v", g.Partition(), err)
	}
	d.stopped[g.Partition()] = err
	for _, p := range g.Takeovers() { // as a node does
		d.Send(p.To, p.Frame)
	}
}

// damage makes a machine's disk unreadable.
func (w *world) damage(m *machine) *damaged {
	d := &damaged{machine: m, stopped: map[kv.PartitionID]error{}}
	m.set.env = d
	return d
}

// uncached is a world whose nodes read every old entry from the disk.
func uncached(t *testing.T, nodes int) *world {
	w := newWorld(t, nodes)
	for _, m := range w.nodes {
		m.set.cache = wal.NewCache(1)
	}
	return w
}

// TestLeaderWithAnUnreadableEntry has a lagging follower need an entry that the leader cannot read.
// Only the leader's replica of that partition stops, and the others continue with all committed
// entries.
func TestLeaderWithAnUnreadableEntry(t *testing.T) {
	w := uncached(t, 3)
	w.open(1, 3)
	w.open(2, 3)
	w.run(3 * time.Second)
	lead := w.leader(1)
	behind := w.nodes[lead.id%3]
	w.isolate(behind.id, true)
	w.run(time.Second)
	var want []string
	for i := range 5 {
		want = append(want, fmt.Sprint("x", i))
		w.propose(1, want[i])
		w.run(50 * time.Millisecond)
	}
	d := w.damage(lead)
	w.isolate(behind.id, false)
	w.run(3 * time.Second)
	if err := d.stopped[1]; len(d.stopped) != 1 || kv.KindOf(err) != kv.Corruption || !strings.Contains(err.Error(), "checksum") {
		t.Fatalf("stopped: %v; want partition 1 alone, with the cause", d.stopped)
	}
	if lead.set.Group(1) != nil || lead.set.Group(2) == nil {
		t.Error("the node must have lost partition 1, and kept partition 2")
	}
	if w.leader(1) == lead {
		t.Error("the damaged replica still leads")
	}
	w.propose(1, "after")
	w.run(200 * time.Millisecond)
	w.wantApplied(1, append(want, "after")...)
}

// TestContradictionStopsTheReplica checks that a state that Raft considers impossible stops only
// one replica.
func TestContradictionStopsTheReplica(t *testing.T) {
	w := newWorld(t, 3)
	w.open(1, 3)
	w.run(3 * time.Second)
	w.propose(1, "a")
	w.run(200 * time.Millisecond)
	lead := w.leader(1)
	m := w.nodes[lead.id%3]
	g, d := m.set.Group(1), w.damage(m)
	last, term := uint64(g.Commit()), uint64(g.Term())
	m.set.Receive(lead.id, Frame{Partition: 1, Message: &raftpb.Message{ // a snapshot with a replica that votes and does not
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(lead.id)), To: new(uint64(m.id)), Term: new(term + 1),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			Index: new(last + 9), Term: new(term + 1), ConfState: raftpb.EnsureConfState(&raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{1}}),
		}},
	}})
	if d.stopped[1] == nil || m.set.Group(1) != nil {
		t.Fatalf("stopped: %v", d.stopped)
	}
	if err := g.Propose([]byte("x")); err == nil {
		t.Error("a replica that has stopped takes a proposal")
	}
	w.run(time.Second)
}

// TestDamagedConfigurationIsNotOpened checks that a configuration that Raft cannot restore stops
// one replica, and not the node.
func TestDamagedConfigurationIsNotOpened(t *testing.T) {
	w := newWorld(t, 1)
	m := w.nodes[0]
	v := wal.NewView(1, m.set.Cache())
	h := wal.HardState{Term: 1, Commit: 1}
	v.Stored(&wal.Append{Group: 1, Mark: wal.Mark{Kind: wal.MarkCreate, Replica: 1, Index: 1, Term: 1}, HardState: &h}, []wal.Position{{Segment: 1}})
	d := &kv.Descriptor{Partition: 1, Generation: 1, NextReplica: 2, Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}}}
	for what, o := range map[string]OpenGroup{
		"a learner that votes":         {HardState: h, Applied: 1, Conf: &raftpb.ConfState{Voters: []uint64{1}, Learners: []uint64{1}}},
		"a commit index above the log": {HardState: wal.HardState{Term: 1, Commit: 7}, Applied: 1, Conf: &raftpb.ConfState{Voters: []uint64{1}}},
		"applied above the commit":     {HardState: h, Applied: 5, Conf: &raftpb.ConfState{Voters: []uint64{1}}},
	} {
		o.Descriptor, o.Replica, o.View, o.AppliedTerm, o.Conf = d, 1, v, 1, raftpb.EnsureConfState(o.Conf)
		if _, err := m.set.Open(o); kv.KindOf(err) != kv.Corruption || m.set.Group(1) != nil {
			t.Errorf("%s: Open returned %v, want a corruption error and no group", what, err)
		}
	}
}

// TestUnknownTermBeforeTheLog checks that a follower gets a snapshot if it needs the term of the
// entry before the first one, which may be unknown after a restart.
func TestUnknownTermBeforeTheLog(t *testing.T) {
	v := wal.NewView(1, nil)
	v.Stored(&wal.Append{Group: 1, Entries: []wal.Entry{{Index: 8, Term: 3}}}, []wal.Position{{Segment: 2}, {Segment: 2}})
	l := &logStore{view: v}
	if _, err := l.Term(7); err != raft.ErrCompacted {
		t.Errorf("the term of a discarded entry returned %v, but Raft expects ErrCompacted", err)
	}
	if got, err := l.Term(8); got != 3 || err != nil {
		t.Errorf("term %d, %v", got, err)
	}
}

// TestOwnPanicsPropagate checks that invariant violations and runtime errors still terminate the
// process.
func TestOwnPanicsPropagate(t *testing.T) {
	w := newWorld(t, 1)
	w.open(1, 1)
	g := w.nodes[0].set.Group(1)
	for what, call := range map[string]func(){
		"an invariant": func() { invariant.Check(false, "it holds") },
		"the runtime":  func() { clear([]int{}[len(w.queue)+1:]) },
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s was accepted for damage", what)
				}
			}()
			_ = g.rn.do(func(*raft.RawNode) error { call(); return nil })
		}()
	}
}
