package node

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// logOf returns the log of a group with replica 2 and entries of term 3, starting at index first.
func logOf(first, last kv.LogIndex, commit kv.LogIndex, marks ...wal.Mark) *wal.View {
	v := wal.NewView(9, nil)
	h := wal.HardState{Term: 3, Vote: 1, Commit: commit}
	put := func(a wal.Append) {
		a.Group = 9
		pos := make([]wal.Position, len(a.Entries)+1)
		for i := range pos {
			pos[i] = wal.Position{Segment: 1, Offset: uint32(100 * (i + 1)), Len: 50}
		}
		v.Stored(&a, pos)
	}
	put(wal.Append{Mark: wal.Mark{Kind: wal.MarkCreate, Replica: 2, Index: first - 1, Term: 3}, HardState: &h})
	a := wal.Append{HardState: &h}
	for i := first; i <= last; i++ {
		a.Entries = append(a.Entries, wal.Entry{Index: i, Term: 3})
	}
	put(a)
	for _, m := range marks {
		put(wal.Append{Mark: m})
	}
	return v
}

// TestReconcile checks which combinations of log and engine a restart may trust (rules 52-56).
func TestReconcile(t *testing.T) {
	install := wal.Mark{Kind: wal.MarkInstall, Index: 20, Term: 4}
	for _, c := range []struct {
		name   string
		view   *wal.View
		fault  error
		state  mvcc.ReplicaState
		commit kv.LogIndex
		reset  bool
		faulty bool
	}{
		{"engine behind the log: normal", logOf(2, 10, 8), nil, mvcc.ReplicaState{Applied: 5, AppliedTerm: 3}, 8, false, false},
		{"the commit index was not logged", logOf(2, 10, 1), nil, mvcc.ReplicaState{Applied: 5, AppliedTerm: 3}, 5, false, false},
		{"an idle group: the log has no entry above the applied", logOf(6, 5, 5), nil, mvcc.ReplicaState{Applied: 5, AppliedTerm: 3}, 5, false, false},
		{"engine ahead of the log", logOf(2, 10, 8), nil, mvcc.ReplicaState{Applied: 12, AppliedTerm: 3}, 0, false, true},
		{"the log begins too late", logOf(8, 10, 8), nil, mvcc.ReplicaState{Applied: 5, AppliedTerm: 3}, 0, false, true},
		{"another term at the applied index", logOf(2, 10, 8), nil, mvcc.ReplicaState{Applied: 5, AppliedTerm: 2}, 0, false, true},
		{"committed entries are gone", logOf(2, 10, 14), nil, mvcc.ReplicaState{Applied: 5, AppliedTerm: 3}, 0, false, true},
		{"the log says that it is damaged", logOf(2, 10, 8), kv.Errorf(kv.Corruption, "segment 1"), mvcc.ReplicaState{Applied: 5, AppliedTerm: 3}, 0, false, true},
		{"a snapshot was announced and not taken in", logOf(2, 10, 8, install), nil, mvcc.ReplicaState{Applied: 5, AppliedTerm: 3}, 8, false, false},
		{"a snapshot was taken in, the log not restarted", logOf(2, 10, 8, install), nil, mvcc.ReplicaState{Applied: 20, AppliedTerm: 4}, 20, true, false},
		{"a snapshot at another index does not excuse the engine", logOf(2, 10, 8, install), nil, mvcc.ReplicaState{Applied: 19, AppliedTerm: 4}, 0, false, true},
	} {
		c.state.Replica = 2
		h, reset, err := reconcile(&wal.GroupState{Group: 9, View: c.view, Fault: c.fault}, &c.state)
		switch {
		case c.faulty && kv.KindOf(err) != kv.Corruption:
			t.Errorf("%s: taken, err %v", c.name, err)
		case !c.faulty && (err != nil || reset != c.reset || h.Commit != c.commit):
			t.Errorf("%s: commit %d reset %v err %v, want %d %v", c.name, h.Commit, reset, err, c.commit, c.reset)
		}
	}
	if invariant.MutantsBuilt {
		t.Log("this binary can plant bugs; none is planted here")
	}
}

// TestBootWithoutADamagedReplica checks that a node starts with the replicas that it can open, and
// reports the one that it cannot.
func TestBootWithoutADamagedReplica(t *testing.T) {
	cfg := Config{Replication: replication.DefaultParams(), LogKeepBytes: 1 << 20, EntryCacheBytes: 1 << 20}
	for what, conf := range map[string]*raftpb.ConfState{
		"sound":                {Voters: []uint64{2}},
		"a learner that votes": {Voters: []uint64{2}, Learners: []uint64{2}},
	} {
		b, err := proto.Marshal(raftpb.EnsureConfState(conf))
		if err != nil {
			t.Fatal(err)
		}
		n, err := New(0, cfg, Identity{Node: 3, Incarnation: 2, Loops: 1}, Boot{
			Log: &wal.Recovered{Groups: []*wal.GroupState{{Group: 9, View: logOf(2, 10, 8)}}},
			Replicas: []mvcc.ReplicaState{{
				Replica: 2, Applied: 8, AppliedTerm: 3, ConfState: b,
				Descriptor: kv.Descriptor{Partition: 9, Generation: 1, NextReplica: 3, Replicas: []kv.Replica{{ID: 2, Node: 3, Role: kv.RoleVoter}}},
			}},
		})
		if err != nil {
			t.Fatalf("%s: the node does not start: %v", what, err)
		}
		if opened, damaged := n.loop.replicas[9] != nil, n.lifecycle.damage.of(9) != nil; opened == damaged || opened != (what == "sound") {
			t.Errorf("%s: opened %v, damaged %v", what, opened, damaged)
		}
	}
}
