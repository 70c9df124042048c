package replication

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// Contradicted is the What of the error that Env.Faulty receives if a leader lacks an entry that
// the replica knows to be committed. The replica is intact, and may hold the only copy of that
// entry.
const Contradicted = "a committed entry"

// contradiction returns an error if an append or a snapshot proves that its sender, a leader, lacks
// a committed entry (rule L97). That can happen only after a voter has lost durable state. Raft
// would acknowledge such a message without comparing it.
func (l *logStore) contradiction(m *raftpb.Message) error {
	g := l.group
	commit, commitTerm := l.committed()
	if commit < g.applied {
		commit, commitTerm = g.applied, g.appliedTerm
	}
	if commit == 0 || m.GetTerm() < uint64(g.status.term) || g.Installing() {
		return nil
	}
	// Logs that agree at one index agree before it, so the position closest to the commit index
	// decides.
	index, term := kv.LogIndex(m.GetIndex()), kv.Term(m.GetLogTerm())
	if s := m.GetSnapshot().GetMetadata(); m.GetType() == raftpb.MsgSnap {
		index, term = kv.LogIndex(s.GetIndex()), kv.Term(s.GetTerm())
	} else if entries := m.GetEntries(); index < commit && len(entries) > 0 {
		e := entries[min(commit-index, kv.LogIndex(len(entries)))-1]
		index, term = kv.LogIndex(e.GetIndex()), kv.Term(e.GetTerm())
	}
	// Terms never decrease along a log. A log that holds the committed entry therefore has no lower
	// term at or after its index, and no higher term at or before it. Below the commit index, the
	// terms can also be compared exactly, unless the local entry was compacted.
	differs := index >= commit && term < commitTerm || index <= commit && term > commitTerm
	if index < commit && index >= l.view.FirstIndex() {
		own, err := l.view.Term(index)
		differs = differs || err == nil && own != term
	}
	if !differs {
		return nil
	}
	err := kv.Errorf(kv.Corruption,
		"the leader of partition %d has term %d at log index %d, which contradicts this node's log, "+
			"committed up to index %d of term %d",
		g.id, term, index, commit, commitTerm)
	err.What = Contradicted
	return err
}
