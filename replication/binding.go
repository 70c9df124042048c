package replication

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// binding is a follower's commitment to its leader not to vote or campaign (L10). It is sticky: it
// lasts as long as the support epoch, even if Raft's term or known leader changes in the meantime
// (L11).
type binding struct {
	leader kv.ReplicaID
	node   kv.NodeID // the leader's node; 0 if not bound
	term   kv.Term
	epoch  uint64
}

// bound reports whether this replica is currently committed not to vote or campaign.
func (g *Group) bound() bool {
	return g.bind.node != 0 && g.set.support.isActive(g.bind.node, g.bind.epoch)
}

// tag returns the epoch of the promise of support that binds this replica to the recipient of
// response m, or 0 if it is not bound. It must be evaluated at send time and for the term of m
// itself (L13).
func (g *Group) tag(m *raftpb.Message, to kv.NodeID) uint64 {
	if g.bound() && g.bind.leader == kv.ReplicaID(m.GetTo()) &&
		uint64(g.bind.term) == m.GetTerm() && g.rn.BasicStatus().GetTerm() == m.GetTerm() {
		return g.bind.epoch
	}
	return 0
}

// campaignTransfer is the Context that Raft sets on vote requests caused by a leadership transfer.
const campaignTransfer = "CampaignTransfer"

// Receive handles a Raft message from another node. A message to an unknown replica is dropped; it
// never creates a replica (L39).
func (s *Set) Receive(from kv.NodeID, f Frame) {
	g := s.byID[f.Partition]
	if g == nil || uint64(g.replica) != f.Message.GetTo() || !wellFormed(f.Message) {
		return
	}
	g.learnNode(kv.ReplicaID(f.Message.GetFrom()), from)
	if g.nodeOf(kv.ReplicaID(f.Message.GetFrom())) != from {
		return
	}
	g.receive(from, f)
}

func (g *Group) receive(from kv.NodeID, f Frame) {
	m := f.Message
	switch m.GetType() {
	case raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		g.learnCommit(f)
		if g.elect.ignores(m) {
			return
		}
	case raftpb.MsgVote, raftpb.MsgPreVote:
		g.learnCommit(f)
		if !g.admitVote(m) {
			if m.GetType() == raftpb.MsgPreVote && g.bound() {
				g.elect.keepPreVote(from, f)
			}
			return
		}
	case raftpb.MsgTimeoutNow:
		// A promise from before the restart may still back a lease, so do not campaign (L6).
		if g.set.env.Now() < g.set.timers.refuseUntil {
			return
		}
	case raftpb.MsgHeartbeat:
		if g.detectLogLoss(m) {
			return
		}
	case raftpb.MsgApp, raftpb.MsgSnap:
		if err := g.log.contradiction(m); err != nil {
			g.fail(err)
			return
		}
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		g.lead.appends.noteResponse(m)
		g.lead.lease.recordAck(f)
	}
	_ = g.rn.Step(m)
	g.refresh()
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		g.bindTo(from, m)
	case raftpb.MsgTimeoutNow:
		// If Raft has started the campaign, the binding can end, because the leader gave up its
		// lease before it sent m (L37). Raft ignores m while a committed configuration change is
		// not applied, so in that case afterApply delivers it again.
		if g.status.role == Candidate && uint64(g.status.term) == m.GetTerm()+1 {
			g.bind = binding{}
		} else if uint64(g.status.term) == m.GetTerm() && g.applied < g.Commit() {
			g.elect.transfer = m
		}
	}
	if g.status.role == Leader {
		// The message may have created work for the leader (L25). The next tick decides whether the
		// leader can sleep again.
		g.wake()
	}
	g.markDirty()
}

// detectLogLoss stops the replica, and returns true, if heartbeat m proves that the replica has
// lost entries that it acknowledged. A heartbeat's commit index never exceeds the index that its
// recipient acknowledged. This catches a loss of synced writes that the log has taken for a torn
// tail (rule 55). A damaged replica must never respond again (rule 56), and Raft itself would panic
// on the heartbeat.
func (g *Group) detectLogLoss(m *raftpb.Message) bool {
	last := g.log.view.LastIndex()
	if kv.LogIndex(m.GetCommit()) <= last || m.GetTerm() < uint64(g.status.term) || g.Installing() {
		return false
	}
	g.fail(kv.Errorf(kv.Corruption,
		"this replica acknowledged log index %d, but its log ends at %d: synced log records were lost",
		m.GetCommit(), last))
	return true
}

// admitVote reports whether a vote request may be passed to Raft. A replica that is bound to a
// leader (committed not to vote) ignores the request unless the request ends the binding (L11,
// L12). A leader with a valid lease ignores it unless it is part of a transfer (L31).
func (g *Group) admitVote(m *raftpb.Message) bool {
	now := g.set.env.Now()
	if now < g.set.timers.refuseUntil {
		return false
	}
	force := string(m.GetContext()) == campaignTransfer
	fromLeader := kv.ReplicaID(m.GetFrom()) == g.bind.leader
	// Two kinds of request prove that no lease rests on the binding any more. A transfer begins
	// only after the leader has given up its lease, and a replica that asks for votes no longer
	// leads. The comparison of terms keeps a delayed request, such as the one that elected this
	// leader, from ending the binding.
	if m.GetTerm() > uint64(g.bind.term) && (force || fromLeader) {
		g.bind = binding{} // the leader that we are bound to has given up its term
		if !force && g.status.leader == kv.ReplicaID(m.GetFrom()) {
			_ = g.rn.ForgetLeader()
			g.refresh()
			// A former leader with a shorter log only wants to free its followers to vote, and will
			// not be elected (L82), so plan a campaign.
			if g.log.aheadOf(m) {
				g.elect.afterStepDown(g.nodeOf(kv.ReplicaID(m.GetFrom())))
			}
		}
		g.set.addAwake(g)
	}
	if g.bound() {
		return false
	}
	g.elect.noteCandidate(m, now)
	return g.status.role != Leader || force || g.LeaseUntil() <= now
}

// aheadOf reports whether this replica's log is more up to date than that of the candidate that
// sent m.
//
// The replica with the most complete log must not delay its campaign for candidates with shorter
// logs. They would retry until they found a replica that votes for them because its disk was
// restored from an older image. A restarted replica withholds its vote for a while, which gives the
// other replicas time to elect the right leader.
func (l *logStore) aheadOf(m *raftpb.Message) bool {
	last := l.view.LastIndex()
	term, err := l.view.Term(last)
	if err != nil {
		return false
	}
	return m.GetLogTerm() < uint64(term) || m.GetLogTerm() == uint64(term) && m.GetIndex() < uint64(last)
}

// bindTo binds this replica to the leader whose message it has just accepted: it will not vote or
// campaign while its promise of support lasts (L10).
func (g *Group) bindTo(from kv.NodeID, m *raftpb.Message) {
	if g.status.role != Follower || uint64(g.status.term) != m.GetTerm() || uint64(g.status.leader) != m.GetFrom() {
		return
	}
	g.elect.cancel()
	g.bind = binding{}
	// Without an active promise the replica follows unbound. Its responses then carry no epoch, so
	// the leader does not count it toward a lease.
	if p := g.set.support.pair(from); p != nil && p.active {
		g.bind = binding{leader: g.status.leader, node: from, term: g.status.term, epoch: p.epoch}
	}
	g.set.addAwake(g)
}

// promiseEnded frees the replicas that the promise of support to p's node kept from voting, and
// plans campaigns for the groups whose leader is on that node (L4).
func (s *Set) promiseEnded(p *pair) {
	for _, g := range s.groups {
		bound := g.bind.node == p.node
		if bound {
			g.bind = binding{}
		}
		led := g.status.leader != 0 && g.nodeOf(g.status.leader) == p.node
		if g.status.role == Follower && (bound || led) {
			if led {
				// Otherwise Raft's own leader lease would make it ignore vote requests.
				_ = g.rn.ForgetLeader()
				g.refresh()
			}
			g.elect.afterLapse(silentLeader{p.node, p.theirIncarnation})
		}
		s.addAwake(g)
	}
}

// reconfigure applies a configuration change to Raft and returns the new configuration. It returns
// nil if the change cannot be applied. term is that of the change's entry.
func (g *Group) reconfigure(cc *raftpb.ConfChangeV2, term kv.Term) *raftpb.ConfState {
	conf := g.rn.ApplyConfChange(cc)
	if conf == nil {
		return nil
	}
	g.conf = conf
	g.lead.appends.thrift.reset()
	before := g.desc
	g.desc = NextDescriptor(before, cc, g.conf)
	if g.status.role == Leader {
		for _, r := range before.Replicas {
			// A removed replica still has to be told that its removal is committed.
			g.learnNode(r.ID, r.Node)
		}
	}
	g.wake()
	// A binding ends when its leader has demoted itself (L11). An entry of an earlier term may be from
	// before that leader became a voter, and it still counts on this replica.
	if g.bind.node != 0 && term >= g.bind.term && !g.isVoter(g.bind.leader) {
		g.bind = binding{}
		g.elect.plan(g.set.env.Now() + kv.Instant(g.set.env.Rand(int64(g.set.params.CampaignRank))))
	}
	g.set.addAwake(g)
	return g.conf
}

// confChange decodes the configuration change in e. The boolean is false if e is a normal entry.
func confChange(e *raftpb.Entry) (*raftpb.ConfChangeV2, bool, error) {
	switch e.GetType() {
	case raftpb.EntryConfChangeV2:
		cc := &raftpb.ConfChangeV2{}
		if err := unmarshal(e.GetData(), cc); err != nil {
			return nil, false, kv.Errorf(kv.Corruption, "cannot decode the configuration change at log index %d: %v",
				e.GetIndex(), err)
		}
		return cc, true, checkContext(e, cc)
	case raftpb.EntryConfChange:
		return nil, false, kv.Newer(
			"log index %d holds a configuration change of a type that this version of kvd never writes",
			e.GetIndex())
	}
	return nil, false, nil
}

var _ raft.Storage = (*logStore)(nil)
