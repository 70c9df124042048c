package node

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/wal"
)

// firstIndex and firstTerm are where the log of a partition made by the core begins: all
// its first replicas start from the same empty state at that index.
const (
	firstIndex kv.LogIndex = 1
	firstTerm  kv.Term     = 1
)

// creations are the replicas of this node that are made or opened.
type creations struct {
	loop       *loop
	core       *coreReplica
	health     *health
	reports    *coreReports
	sizes      *sizes
	applies    *applies
	tombstones *tombstones
	damage     *damage
	sink       partitionSink
	creating   map[kv.PartitionID]*creation
	resetting  map[kv.PartitionID]*resetting
	// stopped are groups that the log knows and that do not run. What the log holds of them must stay as well.
	stopped map[kv.PartitionID]*wal.View
	logOnly logOnly
}

// creation is a replica that the core ordered and that is on its way to the disk: first its keys are
// claimed, then the log, then the engine, flushed; only then it is opened and the order is answered.
type creation struct {
	desc      *kv.Descriptor
	replica   kv.ReplicaID
	learner   bool // begins empty and waits for a snapshot
	from      kv.NodeID
	mark      *replication.Append
	view      *wal.View          // once the mark is stored
	claims    bool               // it waits for its keys
	fromSplit *mvcc.ReplicaState // by a split: the engine has it already
	first     bool               // born: it is the first to campaign
}

// formCore makes this founder's replica of the system partition.
func (x *creations) formCore(founders []kv.NodeInfo) {
	for _, f := range founders {
		x.loop.groups.Connect(f.ID)
	}
	d := core.SystemDescriptor(core.ChooseCore(founders))
	if _, ok := d.ReplicaOn(x.loop.id.Node); ok {
		x.create(&creation{desc: d})
	}
}

// claim asks the applier, which sees the replicas of all loops, for the keys of a new replica: one is
// never made over another one's keys. Nothing is on the disk before they are free.
func (x *creations) claim(c *creation) {
	x.creating[c.desc.Partition], c.claims = c, true
	x.applies.add(&Apply{kind: applyClaim, state: c.state(), making: making{creation: c}})
}

// claimed goes on with the creation, or says who has the keys: the order comes again.
func (x *creations) claimed(a *Apply) {
	p := a.state.Descriptor.Partition
	c, holder := a.making.creation, a.making.holder
	if x.creating[p] != c {
		return
	}
	if c.claims = false; holder == 0 {
		x.create(c)
		return
	}
	delete(x.creating, p)
	x.damage.replicaMade(p) // it is not missing, but to come
	if holder == p {
		x.birth(&Birth{Partition: p})
		return
	}
	x.loop.send(c.from, Message{OrderDone: &core.OrderDone{
		Partition: p, Replica: c.replica,
		Err: kv.Errorf(kv.Exists, "node %d still has a replica of partition %d, which holds some of the same keys", x.loop.id.Node, holder).Message,
	}})
}

func (x *creations) create(c *creation) {
	rep, _ := c.desc.ReplicaOn(x.loop.id.Node)
	c.replica = rep.ID
	m := wal.Mark{Kind: wal.MarkCreate, Replica: c.replica, Index: firstIndex, Term: firstTerm}
	h := &wal.HardState{Term: firstTerm, Commit: firstIndex}
	if c.learner {
		m.Index, m.Term, h = 0, 0, nil
	}
	x.creating[c.desc.Partition] = c
	if v := x.stopped[c.desc.Partition]; v != nil && v.ReplicaID() == c.replica {
		c.view = v // the log has it; the engine is what is missing
		x.applies.add(&Apply{kind: applyCreate, state: c.state()})
		return
	}
	c.mark = replication.MarkAppend(c.desc.Partition, m, h)
	x.loop.out.Appends = append(x.loop.out.Appends, c.mark)
}

// markStored goes on when a mark is in the log.
func (x *creations) markStored(a *replication.Append, pos []wal.Position) {
	p := a.Partition()
	if a.Log.Mark.Kind == wal.MarkForget {
		delete(x.stopped, p)
		return
	}
	x.resetStored(a, pos)
	if c := x.creating[p]; c != nil && c.mark == a {
		c.view = wal.NewView(p, x.loop.groups.Cache())
		c.view.Stored(&a.Log, pos)
		if c.fromSplit != nil {
			x.created(c.fromSplit)
			return
		}
		x.applies.add(&Apply{kind: applyCreate, state: c.state()})
	}
}

// state is what a new replica begins with.
func (c *creation) state() *mvcc.ReplicaState {
	s := &mvcc.ReplicaState{Replica: c.replica, Descriptor: *c.desc}
	if c.learner {
		return s
	}
	conf := raftpb.EnsureConfState(&raftpb.ConfState{})
	for _, r := range c.desc.Replicas {
		conf.Voters = append(conf.Voters, uint64(r.ID))
	}
	s.Applied, s.AppliedTerm = firstIndex, firstTerm
	s.ConfState, _ = proto.Marshal(conf)
	return s
}

// created opens the replica that is now on the disk.
func (x *creations) created(s *mvcc.ReplicaState) {
	p := s.Descriptor.Partition
	c := x.creating[p]
	if c == nil {
		return
	}
	x.damage.replicaMade(p)
	delete(x.creating, p)
	delete(x.stopped, p)
	c.view.UseCache(x.loop.groups.Cache())
	if _, err := x.open(s, c.view, c.view.HardState()); err != nil {
		x.health.fault(p, err)
		return
	}
	x.loop.replicas[p].applied.flushed = s.Applied
	if c.fromSplit != nil {
		x.loop.replicas[p].group.Born(c.first)
	}
	if c.from != 0 {
		x.loop.send(c.from, Message{OrderDone: &core.OrderDone{Partition: p, Replica: c.replica}})
	}
	x.reports.changed(x.loop.replicas[p])
}

// open starts the group of a replica whose state is on the disk.
func (x *creations) open(s *mvcc.ReplicaState, view *wal.View, h wal.HardState) (*replica, error) {
	conf, err := confOf(s)
	if err != nil {
		return nil, err
	}
	p := s.Descriptor.Partition
	r := &replica{decider: x.deciderOf(&s.Descriptor), applier: applier{machine: machine.New(s)}, applied: summaryOf(s)}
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
	x.sizes.changed(r)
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

// keepLog has what the log holds of a partition stay, though no replica runs.
func (x *creations) keepLog(p kv.PartitionID, v *wal.View) { x.stopped[p] = v }

func (x *creations) logOf(p kv.PartitionID) *wal.View { return x.stopped[p] }

// oldestSegment is the lowest segment of the log that a replica needs which does not run.
func (x *creations) oldestSegment() uint64 {
	oldest := uint64(wal.SegmentNone)
	for _, v := range x.stopped { // a minimum: the order does not show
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

// making reports whether a replica of the partition is on its way to the disk.
func (x *creations) making(p kv.PartitionID) bool { return x.creating[p] != nil }

// begun reports whether a replica of the partition is made, or waits to be opened.
func (x *creations) begun(p kv.PartitionID) bool { return x.making(p) || x.resetting[p] != nil }

// has reports whether the node has, had or is getting a replica of a partition.
func (x *creations) has(p kv.PartitionID) bool {
	return x.loop.replicas[p] != nil || x.resetting[p] != nil || x.tombstones.of(p) != 0 || x.damage.of(p) != nil
}

func (x *lifecycle) gauges() []Gauge {
	c, t := &x.creations, &x.tombstones
	under := len(c.creating) + len(c.resetting) + len(c.stopped) + len(t.destroying) + len(t.unflushed) + len(t.flushing)
	return []Gauge{{"replicas on their way in or out", int64(under), unbounded, int64(len(x.damage.replicas))}}
}
