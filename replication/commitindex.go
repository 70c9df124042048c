package replication

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// A configuration takes effect when its change is known to be committed, and Raft learns the commit
// index only from leaders. If the leader is lost in the middle of a change, the replica with the
// longest log may still consider itself a learner, or may wait for the vote of a replica that is no
// longer a voter. The group would then stay leaderless forever, although a majority of every
// configuration is alive (etcd-io/etcd#12359).
//
// Therefore vote requests and responses carry the sender's commit index (L76). By the log matching
// property, a replica that has the same entry at that index also has the same entries before it, so
// it can treat them as committed.

// committed returns an index that is known to be committed and is durable on this replica, and its
// term. It returns 0 if there is none. That includes the time while writes are in flight, because
// the log may still hold a different entry at Raft's commit index.
func (l *logStore) committed() (kv.LogIndex, kv.Term) {
	if len(l.queue) > 0 || l.group.Installing() {
		return 0, 0
	}
	c := min(l.known.Commit, l.view.LastIndex())
	t, err := l.view.Term(c)
	if err != nil {
		return 0, 0
	}
	return c, t
}

// learnCommit adopts the commit index carried by a vote request or a vote rejection. It does so
// only on a replica that has no leader and whose log holds a configuration change that is not known
// to be committed.
func (g *Group) learnCommit(f Frame) {
	m := f.Message
	if f.Commit <= g.Commit() || g.Commit() >= g.log.lastConfChange {
		return
	}
	if g.status.leader != 0 || g.status.role == Leader || g.bound() || g.Installing() {
		return
	}
	request := m.GetType() == raftpb.MsgVote || m.GetType() == raftpb.MsgPreVote
	if request != (g.status.role == Follower) || !request && !m.GetReject() {
		// Followers learn from requests, and candidates from rejections. A candidate that is
		// granted votes continues its campaign.
		return
	}
	if t, err := g.log.view.Term(f.Commit); err != nil || uint64(t) != f.Tag {
		return
	}
	// Raft learns the commit index from an append, so the replica sends itself an empty one.
	self := new(uint64(g.replica))
	_ = g.rn.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: self, To: self, Term: new(g.rn.BasicStatus().GetTerm()),
		Index: new(uint64(f.Commit)), LogTerm: new(f.Tag), Commit: new(uint64(f.Commit)),
	})
	// Raft now takes the sender of the append, this replica, for the leader, and would ignore vote
	// requests on its behalf.
	_ = g.rn.ForgetLeader()
	g.refresh()
	// This replica may now be the one that can win.
	g.elect.plan(g.set.env.Now().Add(g.set.params.CampaignWait))
	g.markDirty()
}
