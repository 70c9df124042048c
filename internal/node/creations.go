package node

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
)

// firstIndex and firstTerm are the initial log position of a partition created by the core. All of
// its initial replicas start from the same empty state at that index.
const (
	firstIndex kv.LogIndex = 1
	firstTerm  kv.Term     = 1
)

// creations creates and opens the replicas of this loop.
type creations struct {
	loop       *loop
	core       *coreReplica
	health     *health
	reports    *coreReports
	sizes      *sizes
	applies    *applies
	tombstones *tombstones
	damage     *damage
	merges     *merges
	sink       partitionSink
	creating   map[kv.PartitionID]*creation
	resetting  map[kv.PartitionID]*resetting
	// stopped holds the log views of groups that exist in the log but are not running. Their log
	// records must be retained as well.
	stopped map[kv.PartitionID]*wal.View
	logOnly logOnly
	// unfinished lists the replicas whose creation the last crash interrupted (see isUnfinished).
	unfinished []core.ReplicaRef
}

// creation is a replica that is being created. Its key span is reserved first, then it is recorded
// in the log, and then it is written durably to the engine. Only then is the replica opened and
// the core's order acknowledged.
type creation struct {
	desc       *kv.Descriptor
	replica    kv.ReplicaID
	learner    bool        // the replica starts empty and waits for a snapshot
	floor      kv.Revision // see core.Order.Floor
	from       kv.NodeID
	record     *replication.Append
	view       *wal.View          // set once the log has recorded the replica's creation
	claiming   bool               // waiting for its key span to be reserved
	fromSplit  *mvcc.ReplicaState // set if a split has already written the state to the engine
	newReplica *NewReplica        // set with fromSplit
}

// formCore creates this founding node's replica of the system partition.
func (x *creations) formCore(founders []kv.NodeInfo) {
	for _, f := range founders {
		x.loop.groups.Connect(f.ID)
	}
	d := core.SystemDescriptor(core.ChooseCore(founders))
	if _, ok := d.ReplicaOn(x.loop.id.Node); ok {
		x.create(&creation{desc: d})
	}
}

// claim asks the applier to reserve the key span of a new replica, so that it never overlaps
// another replica. Only the applier sees the replicas of all loops. Nothing is written to disk
// until the span is reserved.
func (x *creations) claim(c *creation) {
	x.creating[c.desc.Partition] = c
	c.claiming = true
	x.applies.add(&Apply{kind: applyClaim, state: c.state(), creation: c})
}

// claimed continues the creation if the span was reserved. Otherwise it reports which partition
// holds the keys, and the core repeats the order later.
func (x *creations) claimed(a *Apply) {
	p := a.state.Descriptor.Partition
	c, holder := a.creation, a.holder
	if x.creating[p] != c {
		return
	}
	c.claiming = false
	if holder == 0 {
		x.create(c)
		return
	}
	delete(x.creating, p)
	x.damage.notMissing(p) // the replica waits to be created, so do not report it as lost
	if holder == p {
		x.startNewReplica(&NewReplica{Partition: p})
		return
	}
	x.loop.send(c.from, Message{OrderDone: &core.OrderDone{
		Partition: p, Replica: c.replica,
		Err: kv.Errorf(kv.Exists,
			"node %d still has a replica of partition %d, whose key range overlaps that of the new replica",
			x.loop.id.Node, holder).Message,
	}})
}

func (x *creations) create(c *creation) {
	rep, _ := c.desc.ReplicaOn(x.loop.id.Node)
	c.replica = rep.ID
	m := wal.Mark{Kind: wal.MarkCreate, Replica: c.replica, Index: firstIndex, Term: firstTerm}
	h := &wal.HardState{Term: firstTerm, Commit: firstIndex}
	if c.learner {
		m.Index = 0
		m.Term = 0
		h = nil
	}
	x.creating[c.desc.Partition] = c
	if v := x.stopped[c.desc.Partition]; v != nil && v.ReplicaID() == c.replica {
		// The replica is already in the log and is missing only from the engine.
		c.view = v
		x.applies.add(&Apply{kind: applyCreate, state: c.state(), floor: c.floor})
		return
	}
	c.record = replication.MarkAppend(c.desc.Partition, m, h)
	x.loop.out.Appends = append(x.loop.out.Appends, c.record)
}

// recordStored handles the completed write of a log record that marks an event in a replica's life,
// such as its creation.
func (x *creations) recordStored(a *replication.Append, pos []wal.Position) {
	p := a.Partition()
	if a.Log.Mark.Kind == wal.MarkForget {
		delete(x.stopped, p)
		return
	}
	x.resetStored(a, pos)
	if c := x.creating[p]; c != nil && c.record == a {
		c.view = wal.NewView(p, x.loop.groups.Cache())
		c.view.Stored(&a.Log, pos)
		if c.fromSplit != nil {
			x.created(c.fromSplit)
			return
		}
		x.applies.add(&Apply{kind: applyCreate, state: c.state(), floor: c.floor})
	}
}

// state returns the initial state of the new replica.
func (c *creation) state() *mvcc.ReplicaState {
	s := &mvcc.ReplicaState{Replica: c.replica, Descriptor: *c.desc}
	if c.learner {
		return s
	}
	conf := raftpb.EnsureConfState(&raftpb.ConfState{})
	for _, r := range c.desc.Replicas {
		conf.Voters = append(conf.Voters, uint64(r.ID))
	}
	s.Applied = firstIndex
	s.AppliedTerm = firstTerm
	s.ConfState, _ = proto.Marshal(conf)
	return s
}

// created opens a new replica once it is on disk.
func (x *creations) created(s *mvcc.ReplicaState) {
	p := s.Descriptor.Partition
	c := x.creating[p]
	if c == nil {
		return
	}
	x.damage.notMissing(p)
	delete(x.creating, p)
	delete(x.stopped, p)
	c.view.UseCache(x.loop.groups.Cache())
	if _, err := x.open(s, c.view, c.view.HardState()); err != nil {
		x.health.fault(p, err)
		return
	}
	x.loop.replicas[p].applied.flushed = s.Applied
	if c.fromSplit != nil {
		x.loop.replicas[p].group.PlanFirstElection(c.newReplica.First)
	}
	if c.from != 0 {
		x.loop.send(c.from, Message{OrderDone: &core.OrderDone{Partition: p, Replica: c.replica}})
	}
	if c.fromSplit != nil && c.newReplica.portion != nil {
		x.sizes.inherit(x.loop.replicas[p], c.newReplica.portion)
	} else {
		x.sizes.hurry(x.loop.replicas[p])
	}
	x.reports.changed(x.loop.replicas[p])
}

// open starts the Raft group of a replica whose state is on disk.
func (x *creations) open(s *mvcc.ReplicaState, view *wal.View, h wal.HardState) (*replica, error) {
	conf, err := confOf(s)
	if err != nil {
		return nil, err
	}
	p := s.Descriptor.Partition
	r := &replica{
		leaderLogic: x.newLeaderLogic(&s.Descriptor),
		applier:     applier{machine: machine.New(s)},
		applied:     summaryOf(s),
	}
	r.sampler = x.sizes.sampler(r)
	x.loop.replicas[p] = r
	g, err := x.loop.groups.Open(replication.OpenGroup{
		Descriptor: s.Descriptor.Clone(), Replica: s.Replica, View: view, HardState: h,
		Applied: s.Applied, AppliedTerm: s.AppliedTerm, Conf: conf,
	})
	if err != nil {
		delete(x.loop.replicas, p)
		return nil, err
	}
	r.group = g
	x.merges.freezeApplied(r, 0)
	x.sizes.reset(r)
	return r, nil
}

func memberOf(c *raftpb.ConfState, id kv.ReplicaID) bool {
	for _, l := range [][]uint64{c.GetVoters(), c.GetVotersOutgoing(), c.GetLearners(), c.GetLearnersNext()} {
		if slices.Contains(l, uint64(id)) {
			return true
		}
	}
	return false
}

// keepLog retains the log records of a partition that has no running replica.
func (x *creations) keepLog(p kv.PartitionID, v *wal.View) { x.stopped[p] = v }

func (x *creations) logOf(p kv.PartitionID) *wal.View { return x.stopped[p] }

// oldestSegment returns the lowest log segment needed by a replica that is not running.
func (x *creations) oldestSegment() uint64 {
	oldest := uint64(wal.SegmentNone)
	// Map order does not affect a minimum.
	for _, v := range x.stopped {
		oldest = min(oldest, v.OldestSegment())
	}
	for _, c := range x.creating {
		if c.view != nil {
			oldest = min(oldest, c.view.OldestSegment())
		}
	}
	for _, r := range x.resetting {
		oldest = min(oldest, r.view.OldestSegment())
	}
	return oldest
}

// isCreating reports whether a replica of the partition is being created.
func (x *creations) isCreating(p kv.PartitionID) bool { return x.creating[p] != nil }

// isStarting reports whether a replica of the partition is being created or is waiting to be
// opened.
func (x *creations) isStarting(p kv.PartitionID) bool {
	return x.isCreating(p) || x.resetting[p] != nil
}

// has reports whether the node has or once had a replica of the partition, including one that is
// damaged or waiting to be opened.
func (x *creations) has(p kv.PartitionID) bool {
	return x.loop.replicas[p] != nil || x.resetting[p] != nil || x.tombstones.of(p) != 0 || x.damage.of(p) != nil
}

func (x *lifecycle) gauges() []Gauge {
	c, t := &x.creations, &x.tombstones
	pending := len(c.creating) + len(c.resetting) + len(c.stopped) +
		len(t.destroying) + len(t.unflushed) + len(t.flushing)
	return []Gauge{{"replicas being created or destroyed", int64(pending), unbounded, int64(len(x.damage.replicas))}}
}
