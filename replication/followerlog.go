package replication

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvd-db/kvd/kv"
)

// FollowerLog is the leader's view of one follower's replication progress.
type FollowerLog struct {
	Replica kv.ReplicaID
	Learner bool
	Match   kv.LogIndex // highest index known to be replicated to the follower
	// Has is the index up to which the follower has the log, or will have it after installing the
	// pending snapshot.
	Has             kv.LogIndex
	SnapshotPending bool // a snapshot is requested or in flight (Raft's StateSnapshot)
	Streaming       bool // the follower is accepting appends (Raft's StateReplicate)
}

// FollowerLogs calls fn for every other replica of the group. It is meaningful only on the leader.
func (g *Group) FollowerLogs(fn func(FollowerLog)) {
	g.rn.WithProgress(func(id uint64, t raft.ProgressType, pr tracker.Progress) {
		if id == uint64(g.replica) {
			return
		}
		f := FollowerLog{
			Replica:         kv.ReplicaID(id),
			Learner:         t == raft.ProgressTypeLearner,
			Match:           kv.LogIndex(pr.Match),
			Has:             kv.LogIndex(pr.Next - 1),
			SnapshotPending: pr.State == tracker.StateSnapshot,
			Streaming:       pr.State == tracker.StateReplicate,
		}
		// Next includes in-flight appends, which may be lost.
		if f.Streaming {
			f.Has = f.Match
		}
		fn(f)
	})
}

// settled returns the index up to which this replica has applied its log and, if it leads, has
// replicated it to every follower.
func (g *Group) settled() kv.LogIndex {
	index := g.applied
	if g.Leads() {
		g.FollowerLogs(func(f FollowerLog) { index = min(index, f.Has) })
	}
	return index
}

// SnapshotPending reports whether this leader has a snapshot pending for the given replica.
func (g *Group) SnapshotPending(to kv.ReplicaID) (copying bool) {
	g.FollowerLogs(func(f FollowerLog) { copying = copying || f.Replica == to && f.SnapshotPending })
	return copying
}

// SnapshotOutdated reports whether the log has been compacted past the snapshot that is pending for
// the given replica.
func (g *Group) SnapshotOutdated(to kv.ReplicaID) (outrun bool) {
	first := g.log.view.FirstIndex()
	g.FollowerLogs(func(f FollowerLog) { outrun = outrun || f.Replica == to && f.SnapshotPending && f.Has+1 < first })
	return outrun
}

// Readdress rewrites a snapshot message from an earlier leader so that it appears to come from this
// replica's current leader, and returns the node to treat as the sender. This is safe because
// committed state is the same under every leader. The new leader continues from the snapshot if its
// log reaches back that far.
func (g *Group) Readdress(from kv.NodeID, m *raftpb.Message) kv.NodeID {
	node := g.LeaderNode()
	if g.status.role != Follower || node == 0 || m.GetTerm() >= uint64(g.status.term) {
		return from
	}
	m.Term = new(uint64(g.status.term))
	m.From = new(uint64(g.status.leader))
	return node
}

// SnapshotSent reports to Raft whether a snapshot transfer succeeded.
func (g *Group) SnapshotSent(to kv.ReplicaID, ok bool) {
	status := raft.SnapshotFinish
	if !ok {
		status = raft.SnapshotFailure
	}
	g.rn.ReportSnapshot(uint64(to), status)
	g.wake()
	g.markDirty()
}

// PeerLost notifies the Set that the connection to node n broke or dropped a message. Leaders with
// a replica on that node wake up and report it unreachable to Raft (L24).
func (s *Set) PeerLost(n kv.NodeID) {
	if p := s.support.pair(n); p != nil {
		p.arrivals.lost = true
	}
	for _, g := range s.groups {
		if g.status.role != Leader || !g.hasReplicaOn(n) {
			continue
		}
		if r, ok := g.desc.ReplicaOn(n); ok {
			g.lead.appends.large.forget(r.ID)
			g.rn.ReportUnreachable(uint64(r.ID))
		}
		g.wake()
		g.markDirty()
	}
}
