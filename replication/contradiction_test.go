package replication

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

func TestLeaderLacksACommittedEntry(t *testing.T) { leaderLacksACommittedEntry(t) }

func leaderLacksACommittedEntry(t testing.TB) {
	// Indexes and terms are relative to those of the follower's last committed entry.
	for name, x := range map[string]struct {
		index, term, entryTerm int // entryTerm 0: no entry
		snapshot, stops        bool
	}{
		"the next entry":            {entryTerm: 1},
		"an earlier position":       {index: -1},
		"a later position":          {index: 5, term: 1},
		"an entry that is replaced": {index: -1, entryTerm: 1, stops: true},
		"another term at the index": {term: 1, stops: true},
		"an older term before it":   {index: -1, term: -1, stops: true},
		"an older term after it":    {index: 5, term: -1, stops: true},
		"an earlier snapshot":       {index: -1, snapshot: true},
		"another log's snapshot":    {index: -1, term: 1, snapshot: true, stops: true},
	} {
		w := newWorld(t, 3)
		w.open(1, 3)
		w.run(3 * time.Second)
		for range 3 {
			w.propose(1, "x")
			w.run(200 * time.Millisecond)
		}
		leader := w.leader(1)
		follower := w.damage(w.nodes[leader.id%3])
		g := follower.set.Group(1)
		index, term := uint64(int(g.Commit())+x.index), uint64(int(g.Term())+x.term)
		m := &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(leader.set.Group(1).Replica())), To: new(uint64(g.Replica())),
			Term: new(uint64(g.Term() + 1)), Index: &index, LogTerm: &term,
		}
		if x.entryTerm != 0 {
			m.Entries = []*raftpb.Entry{{Index: new(index + 1), Term: new(uint64(int(g.Term()) + x.entryTerm))}}
		}
		if x.snapshot {
			m.Type, m.Index, m.LogTerm = raftpb.MsgSnap.Enum(), nil, nil
			m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: g.Conf()}}
		}
		follower.set.Receive(leader.id, Frame{Partition: 1, Message: m})
		if err := follower.stopped[1]; (err != nil) != x.stops || err != nil && kv.AsError(err).What != Contradicted {
			t.Errorf("%s: the replica stopped with %v", name, err)
		}
	}
}
