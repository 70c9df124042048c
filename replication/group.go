package replication

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// Role is the current Raft role of a replica.
type Role uint8

// The Raft roles. Candidate includes pre-candidates.
const (
	Follower Role = iota
	Candidate
	Leader
)

func (r Role) String() string {
	switch r {
	case Leader:
		return "leader"
	case Candidate:
		return "candidate"
	}
	return "follower"
}

// raftStatus is the state of the replica as last read from Raft.
type raftStatus struct {
	role   Role
	pre    bool // the replica is a pre-candidate
	term   kv.Term
	leader kv.ReplicaID
}

// wonSince reports whether a leadership has begun since the earlier status.
func (s raftStatus) wonSince(was raftStatus) bool {
	return s.role == Leader && (was.role != Leader || s.term != was.term)
}

// lostSince reports whether a leadership has ended since the earlier status.
func (s raftStatus) lostSince(was raftStatus) bool {
	return was.role == Leader && (s.role != Leader || s.term != was.term)
}

// Group is the local replica of one partition: a Raft RawNode plus kvd's rules for leases,
// elections and log writes.
type Group struct {
	id      kv.PartitionID
	replica kv.ReplicaID
	set     *Set
	rn      rawNode
	log     *logStore
	desc    *kv.Descriptor // descriptor of the current configuration; maps replicas to nodes
	conf    *raftpb.ConfState
	status  raftStatus
	bind    binding
	lead    leaderState
	elect   election
	stopped bool // the replica has stopped and drops all further input

	applied     kv.LogIndex // applied index, as reported to Set.Applied
	appliedTerm kv.Term     // term of the entry at the applied index
	replayTo    kv.LogIndex // commit index at the time the replica was opened
	lastSplit   kv.LogIndex // index of the latest split entry committed since it was opened

	tickProgress time.Duration // progress toward the next Raft tick while ticks are slowed (L86)
	learnedNodes []replicaNode // nodes of replicas that are not in the descriptor yet

	listed  bool // the group is in the Set's list of groups to tick
	dirty   bool // the group is in the Set's list of groups that may have a Ready
	watched bool // the group has a pendingIndex in the Set's backlog
}

type replicaNode struct {
	replica kv.ReplicaID
	node    kv.NodeID
}

// OpenGroup is the persistent state from which a replica starts (rule 52).
type OpenGroup struct {
	Descriptor  *kv.Descriptor
	Replica     kv.ReplicaID
	View        *wal.View
	HardState   wal.HardState
	Applied     kv.LogIndex // applied index that the engine has flushed
	AppliedTerm kv.Term
	Conf        *raftpb.ConfState // configuration as of Applied
}

// Open starts a replica and adds it to the Set.
func (s *Set) Open(o OpenGroup) (*Group, error) {
	g := &Group{id: o.Descriptor.Partition, replica: o.Replica, set: s, desc: o.Descriptor, conf: o.Conf}
	g.applied = o.Applied
	g.appliedTerm = o.AppliedTerm
	g.replayTo = o.HardState.Commit
	g.log = newLogStore(g, o)
	g.lead = newLeaderState(g)
	g.elect = election{group: g}
	p, f := s.params, s.flow
	g.rn.group = g
	err := g.rn.open(&raft.Config{
		ID:                        uint64(o.Replica),
		ElectionTick:              p.ElectionTicks,
		HeartbeatTick:             p.HeartbeatTicks,
		Storage:                   g.log,
		Applied:                   uint64(o.Applied),
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             f.MessageBytesMax,
		MaxCommittedSizePerReady:  f.ApplyBytesMax,
		MaxUncommittedEntriesSize: f.UncommittedBytesMax,
		MaxInflightMsgs:           f.InflightMessagesMax,
		MaxInflightBytes:          f.InflightBytesMax,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		Logger:                    s.logger,
	})
	if err != nil {
		return nil, kv.Errorf(kv.KindOf(err), "partition %d: cannot start Raft: %v", g.id, err)
	}
	g.refresh()
	s.insert(g)
	s.addAwake(g)
	g.elect.afterOpen()
	return g, nil
}

// Close stops the replica. It responds to no further messages.
func (g *Group) Close() {
	g.lead.appends.sendDeferred()
	g.stopped = true
	g.lead.lease.revoke()
	g.set.remove(g)
}

// Partition returns the ID of the group's partition.
func (g *Group) Partition() kv.PartitionID { return g.id }

// Replica returns this replica's ID, which is also its Raft peer ID.
func (g *Group) Replica() kv.ReplicaID { return g.replica }

// Term returns the current Raft term.
func (g *Group) Term() kv.Term { return g.status.term }

// Role returns the replica's current role.
func (g *Group) Role() Role { return g.status.role }

// Leads reports whether the replica is the leader of its term.
func (g *Group) Leads() bool { return g.status.role == Leader }

// LeaderNode returns the node of the known leader, or 0 if no leader is known.
func (g *Group) LeaderNode() kv.NodeID {
	if g.status.leader == 0 {
		return 0
	}
	return g.nodeOf(g.status.leader)
}

// Descriptor returns the descriptor currently in effect on this replica. The caller must not modify
// it.
func (g *Group) Descriptor() *kv.Descriptor { return g.desc }

// Conf returns the Raft configuration currently in effect. The caller must not modify it.
func (g *Group) Conf() *raftpb.ConfState { return g.conf }

// Applied returns the last index that the state machine has applied.
func (g *Group) Applied() kv.LogIndex { return g.applied }

// Commit returns Raft's commit index.
func (g *Group) Commit() kv.LogIndex { return kv.LogIndex(g.rn.BasicStatus().GetCommit()) }

// LastIndex returns the last log index that is durable on this replica.
func (g *Group) LastIndex() kv.LogIndex { return g.log.view.LastIndex() }

// LastProposed returns the index of the newest entry submitted to the local log, whether or not it
// is durable yet. After Set.Drain, this covers all of a leader's proposals.
func (g *Group) LastProposed() kv.LogIndex {
	for i := len(g.log.queue) - 1; i >= 0; i-- {
		if es := g.log.queue[i].Log.Entries; len(es) > 0 {
			return es[len(es)-1].Index
		}
	}
	return g.LastIndex()
}

// View returns the group's in-memory index of the log.
func (g *Group) View() *wal.View { return g.log.view }

// Idle reports whether the group has no log write or snapshot installation in progress.
func (g *Group) Idle() bool { return len(g.log.queue) == 0 && g.log.snapshot == nil }

// Serves reports whether the replica is the leader and has applied an entry of its own term. Only
// then has it applied everything that earlier leaders committed (A6, L16).
func (g *Group) Serves() bool {
	return !g.stopped && g.status.role == Leader && g.appliedTerm == g.status.term
}

// NodeOf returns the node of a replica, or 0 if it is unknown.
func (g *Group) NodeOf(id kv.ReplicaID) kv.NodeID { return g.nodeOf(id) }

// nodeOf returns the node of a replica according to the descriptor or, failing that, as learned
// from the replica's messages.
func (g *Group) nodeOf(id kv.ReplicaID) kv.NodeID {
	if n := g.desc.NodeOf(id); n != 0 {
		return n
	}
	for _, s := range g.learnedNodes {
		if s.replica == id {
			return s.node
		}
	}
	return 0
}

// learnNode records the node of a replica that is not in the descriptor. A follower that is behind
// may have a leader that its own descriptor does not list yet, and must be able to respond to it in
// order to catch up.
func (g *Group) learnNode(id kv.ReplicaID, n kv.NodeID) {
	if g.nodeOf(id) != 0 {
		return
	}
	const learnedNodesMax = 16
	if len(g.learnedNodes) == learnedNodesMax {
		g.learnedNodes = g.learnedNodes[1:]
	}
	g.learnedNodes = append(g.learnedNodes, replicaNode{id, n})
}

func (g *Group) hasReplicaOn(n kv.NodeID) bool {
	_, ok := g.desc.ReplicaOn(n)
	return ok
}

// isVoter reports whether id is a voter in either half of the current configuration.
func (g *Group) isVoter(id kv.ReplicaID) bool {
	return slices.Contains(g.conf.Voters, uint64(id)) || slices.Contains(g.conf.VotersOutgoing, uint64(id))
}

// joint reports whether the group is in a joint configuration.
func (g *Group) joint() bool { return len(g.conf.VotersOutgoing) > 0 }

// refresh reads Raft's status and handles any change of role, term or leader.
func (g *Group) refresh() {
	if g.stopped {
		return
	}
	s := g.rn.BasicStatus()
	now := raftStatus{
		term:   kv.Term(s.GetTerm()),
		leader: kv.ReplicaID(s.Lead),
		pre:    s.RaftState == raft.StatePreCandidate,
	}
	switch s.RaftState {
	case raft.StateLeader:
		now.role = Leader
	case raft.StateCandidate, raft.StatePreCandidate:
		now.role = Candidate
	}
	was := g.status
	if now == was {
		return
	}
	g.status = now
	g.noteLeaderChange(was, now)
	if now.lostSince(was) {
		// The deferred appends go out first, because end discards them.
		g.lead.appends.sendDeferred()
		g.lead.end()
	}
	if now.wonSince(was) {
		g.lead.begin(now.term)
		g.bind = binding{}
		g.set.elected(g)
	}
	g.elect.noteStatus(was, now)
	g.set.addAwake(g)
	g.set.env.Changed(g)
}

// Propose proposes data as one entry. An error means that the entry was not proposed, because the
// replica is not the leader, is transferring leadership, or has too much uncommitted data.
func (g *Group) Propose(data []byte) error {
	if !g.Leads() {
		return kv.Errorf(kv.NotLeader, "this node is not the leader of partition %d", g.id)
	}
	if err := g.proposeData(data); err != nil {
		return kv.Errorf(kv.Unavailable, "partition %d is not accepting proposals right now: %v", g.id, err)
	}
	g.lead.uncommitted.add(1, len(data))
	g.proposed()
	return nil
}

// ProposeConf proposes a configuration change. The change's Context carries the new descriptor.
func (g *Group) ProposeConf(cc *raftpb.ConfChangeV2) error {
	if !g.Leads() {
		return kv.Errorf(kv.NotLeader, "this node is not the leader of partition %d", g.id)
	}
	if g.joint() {
		return kv.Errorf(kv.Unavailable, "partition %d already has a membership change in progress", g.id)
	}
	g.lead.appends.hurry() // splits, merges and new voters wait for every replica
	if err := g.rn.ProposeConfChange(cc); err != nil {
		return kv.Errorf(kv.Unavailable, "partition %d is not accepting proposals right now: %v", g.id, err)
	}
	g.proposed()
	return nil
}

func (g *Group) proposed() {
	if g.lead.pendingSince == 0 {
		g.lead.pendingSince = g.set.env.Now()
	}
	g.wake()
	g.markDirty()
}
