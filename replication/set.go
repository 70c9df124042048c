package replication

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// Set holds all Raft groups of one event loop.
type Set struct {
	self    kv.NodeID
	params  Params
	flow    Flow
	env     Env
	support Support
	rounds  rounds
	leases  bool
	cache   *wal.Cache // cache of recent entries, shared by all groups
	groups  []*Group   // sorted by partition
	byID    map[kv.PartitionID]*Group
	lists   lists
	timers  timers
	health  ownHealth
	reach   reach
	loss    ownLoss
	jitter  jitter
	backlog backlog
	logger  raft.Logger

	farthest      time.Duration // see Farthest
	largeWrites   largeWrites
	leaderChanges leaderChanges
	elections     []Election // elections won, which only the simulator reads
}

// Election identifies an election won by a replica on this node.
type Election struct {
	Partition kv.PartitionID
	Term      kv.Term
}

// Elections returns the elections won since the last call. For each one, the simulator checks that
// no earlier leader still has a lease (L74).
func (s *Set) Elections() []Election {
	won := s.elections
	s.elections = nil
	return won
}

func (s *Set) elected(g *Group) {
	const wonMax = 1 << 16 // bounds the list, which is never drained in production
	if len(s.elections) == wonMax {
		s.elections = s.elections[:0]
	}
	s.elections = append(s.elections, Election{Partition: g.id, Term: g.status.term})
}

// lists holds the groups that have pending work, so that idle groups cost nothing (L22).
type lists struct {
	awake     []*Group // groups that receive every Raft tick; see needsTick
	campaigns []*Group // groups with a planned campaign
	dirty     []*Group // groups whose Raft instance may have a Ready
	deferred  []*Group // groups with deferred appends
}

// timers holds the Set's timers.
type timers struct {
	refuseUntil kv.Instant // no votes or campaigns before this time after a restart (L6)
	heartbeatAt kv.Instant // when node heartbeats were last sent
	tickAt      kv.Instant // time of the last Raft tick
	ticks       int        // number of Raft ticks so far
}

// Options configures a Set.
type Options struct {
	Self        kv.NodeID
	Incarnation uint64
	Fresh       bool // the store is new, so no earlier run promised support to a leader (L6)
	Leases      bool // trust the clocks, and let Guard rely on promises of support (L20)
	Loop, Loops int  // index of this event loop and number of loops; Loops 0 means 1
	Params      Params
	Flow        Flow
	Cache       *wal.Cache
	Logger      raft.Logger
}

// NewSet returns the Set for an event loop of a node that has just started.
func NewSet(now kv.Instant, o Options, env Env) *Set {
	s := &Set{
		self:   o.Self,
		params: o.Params,
		flow:   o.Flow.WithDefaults(),
		env:    env,
		leases: o.Leases,
		cache:  o.Cache,
		byID:   map[kv.PartitionID]*Group{},
		logger: o.Logger,
	}
	s.support = Support{
		params:      o.Params,
		incarnation: o.Incarnation,
		loop:        o.Loop,
		loops:       max(o.Loops, 1),
		onEnd:       s.promiseEnded,
		onChange:    s.wakeLeaders,
	}
	const never = kv.Instant(-1 << 60)
	s.timers = timers{heartbeatAt: never, tickAt: never}
	if !o.Fresh {
		s.timers.refuseUntil = now.Add(o.Params.SupportDuration)
	}
	return s
}

// Connect registers node n as a peer, to which heartbeats are sent from now on.
func (s *Set) Connect(n kv.NodeID) {
	if n != s.self {
		s.support.add(n)
	}
}

// Cache returns the entry cache shared by the groups' log views.
func (s *Set) Cache() *wal.Cache { return s.cache }

// Group returns the local replica of a partition, or nil if there is none.
func (s *Set) Group(id kv.PartitionID) *Group { return s.byID[id] }

// Groups returns all replicas, sorted by partition. The caller must not modify the slice.
func (s *Set) Groups() []*Group { return s.groups }

// AwakeCount returns the number of groups that are being ticked.
func (s *Set) AwakeCount() int { return len(s.lists.awake) }

// Quiet reports whether a tick has no work other than sending node heartbeats. The core's group
// does not count as work: it commits twice per second even in an idle cluster, and needs only
// Raft's ticks.
func (s *Set) Quiet() bool {
	awake := len(s.lists.awake)
	if awake == 1 && s.lists.awake[0].id == kv.SystemPartition {
		awake = 0
	}
	return awake+len(s.lists.campaigns)+len(s.lists.dirty)+len(s.lists.deferred)+len(s.rounds.waiting) == 0 &&
		!s.rounds.due
}

// Supported reports whether node n keeps promising support to this node for n's replica of partition
// p. It allows for the distance to n, so no lease may depend on it.
func (s *Set) Supported(n kv.NodeID, p kv.PartitionID) bool {
	_, ok := s.support.responds(s.env.Now(), n, p)
	return ok
}

// Silent reports whether node n has stopped promising support to this node. It returns false if n has
// never promised support.
func (s *Set) Silent(n kv.NodeID, p kv.PartitionID) bool {
	ever, ok := s.support.responds(s.env.Now(), n, p)
	return ever && !ok
}

func (s *Set) insert(g *Group) {
	i, found := slices.BinarySearchFunc(s.groups, g.id, func(a *Group, id kv.PartitionID) int {
		return cmp.Compare(a.id, id)
	})
	invariant.Check(!found, "a node has at most one replica of partition %d", g.id)
	s.groups = slices.Insert(s.groups, i, g)
	s.byID[g.id] = g
}

// remove removes g from the Set. It copies the slice, because a group may be found damaged while a
// caller is iterating over all groups.
func (s *Set) remove(g *Group) {
	s.groups = slices.DeleteFunc(slices.Clone(s.groups), func(x *Group) bool { return x == g })
	if s.byID[g.id] == g {
		delete(s.byID, g.id)
	}
}

// Heartbeat handles a request for support from another node.
func (s *Set) Heartbeat(from kv.NodeID, h Heartbeat) {
	if a, ok := s.support.heartbeat(s.env.Now(), from, h); ok {
		s.env.SendHeartbeatAck(from, a)
	}
}

// HeartbeatAck handles a promise of support from another node.
func (s *Set) HeartbeatAck(from kv.NodeID, a HeartbeatAck) { s.support.ack(s.env.Now(), from, a) }

// Advance expires the promises of support that are due. The caller must invoke it before processing
// each input.
func (s *Set) Advance() { s.support.lapse(s.env.Now()) }

// markDirty records that the group's Raft instance may have a Ready, which Drain will process.
func (g *Group) markDirty() {
	if !g.dirty && !g.stopped {
		g.dirty = true
		g.set.lists.dirty = append(g.set.lists.dirty, g)
	}
}

// Drain processes the Raft Ready of every dirty group. It is called once per event-loop iteration,
// so that the messages and writes of an iteration are batched.
func (s *Set) Drain() {
	for len(s.lists.dirty) > 0 {
		g := s.lists.dirty[0]
		s.lists.dirty = s.lists.dirty[1:]
		g.dirty = false
		g.drain()
	}
	s.lists.dirty = s.lists.dirty[:0:0]
}

func (g *Group) drain() {
	g.refresh()
	for {
		rd, ok := g.rn.Ready()
		if !ok {
			return
		}
		g.log.attachPayloads(rd.Entries)
		for _, m := range rd.Messages {
			if g.stopped {
				return
			}
			switch m.GetTo() {
			case raft.LocalAppendThread:
				g.log.append(m)
			case raft.LocalApplyThread:
				g.apply(m)
			default:
				g.send(m)
			}
		}
		for _, rs := range rd.ReadStates {
			g.lead.confirm.raftConfirmed(rs)
		}
		g.refresh()
		g.lead.transfer.proceed(false)
	}
}

// apply passes committed entries to the state machine. Configuration changes take effect here, at
// commit time. Raft allows no further configuration change until this one is applied.
func (g *Group) apply(m *raftpb.Message) {
	entries := m.GetEntries()
	var confs []*raftpb.ConfState
	for i, e := range entries {
		cc, ok, err := confChange(e)
		if err != nil {
			g.fail(err)
			return
		}
		if !ok {
			if g.status.role == Leader && kv.Term(e.GetTerm()) == g.status.term && len(e.GetData()) > 0 {
				g.lead.uncommitted.add(-1, -len(e.GetData()))
			}
			continue
		}
		if confs == nil {
			confs = make([]*raftpb.ConfState, len(entries))
		}
		confs[i] = g.reconfigure(cc, kv.Term(e.GetTerm()))
		if confs[i] == nil {
			return // the change is invalid, and the replica has stopped
		}
		if isFreeze(cc) { // the merge waits until every follower knows the commit index
			g.lead.appends.sendDeferred()
		}
		if SplitOff(cc) != nil {
			g.splitCommitted(kv.LogIndex(e.GetIndex()))
		}
	}
	if g.lead.pendingSince != 0 {
		g.lead.pendingSince = g.set.env.Now() // the leader is making progress
		if kv.LogIndex(g.rn.BasicStatus().GetCommit()) == g.log.view.LastIndex() {
			g.lead.pendingSince = 0
		}
	}
	g.lead.delivered = kv.LogIndex(entries[len(entries)-1].GetIndex())
	g.set.backlog.watch(g)
	g.set.env.Apply(g, entries, confs, m.GetResponses())
}

// fail permanently stops a damaged replica (rule 56).
func (g *Group) fail(err error) {
	if g.stopped {
		return
	}
	g.Close()
	g.set.env.Faulty(g, err)
}

// send sends a Raft message to the node of its recipient.
func (g *Group) send(m *raftpb.Message) {
	to := g.nodeOf(kv.ReplicaID(m.GetTo()))
	if to == 0 {
		// Raft will resend the message, and by then the descriptor will name the node.
		return
	}
	if m.GetType() == raftpb.MsgSnap {
		g.set.env.SendSnapshot(g, kv.ReplicaID(m.GetTo()), m)
		return
	}
	if m.GetType() == raftpb.MsgApp {
		g.lead.appends.send(m)
		return
	}
	g.transmit(to, m)
}

func (g *Group) transmit(to kv.NodeID, m *raftpb.Message) {
	if g.stopped {
		return
	}
	f := Frame{Partition: g.id, Message: m}
	switch m.GetType() {
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		f.Tag = g.tag(m, to)
		f.Commit = g.Commit()
	case raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		c, t := g.log.committed()
		f.Commit = c
		f.Tag = uint64(t)
	}
	if g.status.role == Leader {
		g.lead.announced = max(g.lead.announced, f.Commit, kv.LogIndex(m.GetCommit()))
	}
	g.set.env.Send(to, f)
}

// FollowersAhead reports whether a follower may have applied an entry that this node, as the leader
// of a partition, has not yet passed to Env.Apply. Raft holds back a committed entry until it is on
// the local disk, and while too many earlier entries are being applied.
func (s *Set) FollowersAhead(id kv.PartitionID) bool {
	g := s.byID[id]
	return g != nil && g.lead.announced > g.lead.delivered
}

// Stored notifies the Set that a log write and all earlier writes have completed. If a.Sync is set,
// they must be durable.
func (s *Set) Stored(a *Append, pos []wal.Position) {
	s.noteLargeWrite(a, true)
	if a.group.stopped {
		return
	}
	a.group.log.stored(a, pos)
}

// Applied notifies the Set that the state machine has applied all entries up to index.
func (s *Set) Applied(g *Group, index kv.LogIndex, term kv.Term, done Responses) {
	if g.stopped {
		return
	}
	if index > g.applied {
		g.applied = index
		g.appliedTerm = term
		g.log.dropLarge(index)
		g.log.view.Settle(g.settled())
	}
	for _, m := range done {
		_ = g.rn.Step(m)
	}
	g.elect.afterApply()
	g.markDirty()
}
