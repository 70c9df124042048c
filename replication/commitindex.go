package replication

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// A configuration comes into force when its change is known to be committed, and raft learns that from leaders only. So when
// a leader is lost in the middle of a change, the replica with the longest log may still take itself for a learner, or wait
// for the vote of a replica that has none any more. It would do so for ever, though a majority of every configuration lives (etcd-io/etcd#12359).
// Therefore requests for votes, and their answers, carry the sender's commit index (L76). A replica with the same entry
// at that index has the same entries before it: they are committed there as well.

// committed is an index that is known to be committed and durable here, with its term; 0 if there is none. What raft
// knows may be ahead of the log, which can have another entry there until the writes under way are processed.
func (g *Group) committed() (kv.LogIndex, kv.Term) {
	if len(g.log.queue) > 0 || g.Installing() {
		return 0, 0
	}
	c := min(g.log.known.Commit, g.log.view.LastIndex())
	t, err := g.log.view.Term(c)
	if err != nil {
		return 0, 0
	}
	return c, t
}

// learnCommit takes over the commit index of a request for a vote, or of a refusal. It matters only to a replica
// that nobody leads, and that has a change of the configuration in its log of which it does not know whether it is committed.
func (g *Group) learnCommit(f Frame) {
	m := f.Message
	if f.Commit <= g.Commit() || g.Commit() >= g.log.changed || g.last.leader != 0 || g.last.role == Leader || g.bound() || g.Installing() {
		return
	}
	if request := m.GetType() == raftpb.MsgVote || m.GetType() == raftpb.MsgPreVote; request != (g.last.role == Follower) || !request && !m.GetReject() {
		return // a candidate who is granted votes goes on
	}
	if t, err := g.log.view.Term(f.Commit); err != nil || uint64(t) != f.Tag {
		return
	}
	// raft learns of a commit index by an append, here one without entries that the replica sends itself.
	self := new(uint64(g.replica))
	_ = g.rn.Step(&raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: self, To: self, Term: new(g.rn.BasicStatus().GetTerm()),
		Index: new(uint64(f.Commit)), LogTerm: new(f.Tag), Commit: new(uint64(f.Commit)),
	})
	_ = g.rn.ForgetLeader()
	g.refresh()
	g.elect.at = g.set.env.Now().Add(g.set.params.CampaignWait) // it may be the one who can win, now
	g.set.plan(g)
	g.markDirty()
}
