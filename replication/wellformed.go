package replication

import "go.etcd.io/raft/v3/raftpb"

// wellFormed reports whether m is a valid message between two replicas. Raft does not validate its
// input: it would obey or forward a message type meant only for local use, and it would store
// entries with a gap.
func wellFormed(m *raftpb.Message) bool {
	if m.GetTerm() == 0 || m.GetFrom() == 0 || m.GetFrom() == m.GetTo() {
		return false
	}
	switch m.GetType() {
	case raftpb.MsgApp:
		return consecutive(m)
	case raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgSnap, raftpb.MsgTimeoutNow,
		raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return len(m.GetEntries()) == 0
	}
	return false
}

// consecutive reports whether the entries of m directly follow its previous index, without gaps and
// with non-decreasing terms up to the term of m.
func consecutive(m *raftpb.Message) bool {
	index, term := m.GetIndex(), m.GetLogTerm()
	for _, e := range m.GetEntries() {
		if e.GetIndex() != index+1 || e.GetTerm() < term {
			return false
		}
		index, term = e.GetIndex(), e.GetTerm()
	}
	return term <= m.GetTerm()
}
