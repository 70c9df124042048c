package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// splitsMax limits the number of planned splits that are running or waiting to run.
const splitsMax = 32

// reportsMissed is how long a node may go without reporting before it stops being a target for
// balancing. A node that has just died is not suspected yet but leads no partitions, so it would
// otherwise attract leaders.
const reportsMissed = time.Second

// settleTime outlasts the cooldown of a leader, for which the next replica move may be waiting.
const settleTime = leaderCooldown + kv.Instant(10*time.Second)

// plans hands snapshots of the cluster to the planner, and starts the operators that it returns.
type plans struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog
	nodes      *nodeTable
	operators  *operators
	splits     *splits
	handovers  *crossings

	due       bool      // TakePlan should return a task
	task      *PlanTask // the task in progress, or nil
	rounds    int       // number of tasks handed out
	shrink    shrinkGuard
	settlesAt kv.Instant // see placement.View.Settled
	// handoverAt is when the last leader move of an administrator has had its minute. The next leader
	// of the core would not know of it.
	handoverAt kv.Instant
	advice     []string // of the last plan
}

// PlanTask is one run of the planner, to be executed off the event loop. It holds snapshots whose
// creation cost does not depend on the number of partitions.
type PlanTask struct {
	view          placement.View // lacks Partitions, which Run adds off the event loop
	now           kv.Instant
	version       kv.Version
	voterTargets  voterTargets
	promoting     []kv.NodeID // the etcd learners that are receiving their votes
	learners      learnerPlan
	newcomer      kv.NodeID // see state.newcomer
	holdsNewcomer bool      // set by Run if the newcomer must not vote yet
	keyspaces     *btree.BTreeG[keyspaceRecord]
	descriptors   *btree.BTreeG[*kv.Descriptor]
	parts         *btree.BTreeG[*partitionState]
	handovers     crossings
	handoverAt    kv.Instant
	steps         []placement.Operator
	advice        []string
}

// TakePlan returns a task if a plan is due, and nil otherwise. Within a term, it returns no further
// task until the previous one has been passed to Planned.
func (m *Machine) TakePlan() *PlanTask {
	if m.lead == nil {
		return nil
	}
	return m.lead.plans.take()
}

func (pl *plans) take() *PlanTask {
	if pl.state.cluster == nil || !pl.due || pl.task != nil {
		return nil
	}
	t := &PlanTask{
		view:         pl.limits(),
		now:          pl.env.now,
		version:      pl.state.version,
		voterTargets: pl.state.voterTargets(),
		newcomer:     pl.state.newcomer(),
		keyspaces:    pl.state.keyspaces.Clone(),
		descriptors:  pl.state.partitions.Clone(),
		parts:        pl.partitions.snapshot(),
		handovers:    *pl.handovers,
		handoverAt:   pl.handoverAt,
	}
	t.view.Round = pl.rounds
	t.view.Nodes = make([]placement.Node, 0, pl.state.nodes.Len())
	pl.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		view := pl.nodes.view(n)
		t.view.Nodes = append(t.view.Nodes, view)
		t.learners.note(pl.state, n, view)
		if view.Liveness != kv.NodeDead && pl.state.roster[n.ID].stage == stagePromoting {
			t.promoting = append(t.promoting, n.ID)
		}
		return true
	})
	for _, o := range pl.operators.running {
		t.view.Running = append(t.view.Running, o.view())
	}
	pl.shrink.observe(t.voterTargets, pl.env.listened)
	pl.due = false
	pl.task = t
	pl.rounds++
	return t
}

// limits returns a view in which only the planner's limits are set.
func (pl *plans) limits() placement.View {
	o, nodes := &pl.env.opts, pl.state.registered()
	// Both halves of a split are led by the same node, so leader balancing has to keep up with
	// splits.
	leaders := min(pl.state.partitions.Len()/32, splitsMax)
	v := placement.View{
		RepairsMax:     cmp.Or(o.RepairsMax, max(4, nodes)),
		DrainMovesMax:  o.DrainMovesMax,
		LeaderMovesMax: cmp.Or(o.LeaderMovesMax, max(4, nodes, leaders)),
		LoadMovesMax:   cmp.Or(o.LoadMovesMax, max(4, nodes)),
		Gather:         !o.Spread && o.LeaderMovesMax >= 0,
		SplitsMax:      splitsMax,
		PartitionBytes: o.PartitionBytes,
		Settled:        pl.env.now >= pl.settlesAt,
		ReturnsMax:     o.DrainMovesMax,
		Prefer:         pl.env.prefer,
		Leases:         o.Leases,

		ReplicaMovesMax:          cmp.Or(o.ReplicaMovesMax, 2*nodes),
		PartitionBytesEverywhere: o.PartitionBytesEverywhere,
	}
	if o.LeaderMovesMax < 0 {
		v.LoadMovesMax = 0
		v.ReturnsMax = 0
	}
	return v
}

func (nt *nodeTable) view(n kv.NodeInfo) placement.Node {
	ns, duty := nt.node(n.ID), nt.state.duties[n.ID]
	return placement.Node{
		Candidate: placement.Candidate{
			Node:     n.ID,
			Locality: n.Locality,
			Core:     n.Core,
			Replicas: nt.state.replicas[n.ID],
			Home:     nt.homeRank(n.Locality),
		},
		Liveness: nt.liveness(n.ID),
		Replaced: n.Replaced,
		Draining: nt.draining(n.ID),
		Leaving:  duty == kv.DutyLeaving || duty == kv.DutyRemoved,
		Unsteady: !nt.steady(ns) || nt.hasDisplacedAddress(n),
		Full:     ns.full(),
		Resting:  ns.resting(),
		Slow:     ns.slow(),
		Hung:     ns.writePending >= nt.env.opts.DeadAfter,
		Disk:     ns.usableDisk(),
		Load:     nt.estimatedLoad(n.ID, ns),

		SteadyFor:   nt.steadyFor(ns),
		Interrupted: nt.interrupted(ns),
		RoundTrips:  ns.roundTrips,
	}
}

func (o *operator) view() placement.Operator {
	x := placement.Operator{
		Kind:      placement.ReplaceReplica,
		Partition: o.partition,
		Cause:     o.cause,
		Node:      o.add,
		Old:       o.remove,
	}
	switch {
	case o.split != nil:
		x.Kind = placement.Split
	case o.moveTo != 0:
		x.Kind = placement.MoveLeader
		x.Node = o.moveTo
	}
	return x
}

// Run computes the plan. It may run on any goroutine, concurrently with the machine.
func (t *PlanTask) Run() {
	t.steps, t.advice = placement.Plan(t.wholeView())
	t.steps = append(t.steps, t.learners.steps...) // last, because only a partition's first step starts
}

func (t *PlanTask) wholeView() *placement.View {
	v := t.view
	live := map[kv.NodeID]bool{}
	for i := range v.Nodes {
		live[v.Nodes[i].Node] = v.Nodes[i].Liveness == kv.NodeLive
	}
	known := make([]*partitionState, 0, t.parts.Len()) // sorted by ID; each has a descriptor
	t.parts.Ascend(func(ps *partitionState) bool {
		known = append(known, ps)
		return true
	})
	v.Partitions = make([]placement.Partition, 0, t.descriptors.Len())
	var k keyspaceRecord // zero for the system partition, which comes first
	t.descriptors.Ascend(func(d *kv.Descriptor) bool {
		ps := &unreported
		for ; len(known) > 0 && known[0].id <= d.Partition; known = known[1:] {
			ps = known[0]
		}
		if k.ID != d.Keyspace {
			k, _ = t.keyspaces.Get(keyspaceRecord{Keyspace: kv.Keyspace{ID: d.Keyspace}})
		}
		if k.Phase != phaseDropping {
			v.Partitions = append(v.Partitions, t.partitionView(k, d, ps, live[ps.leader]))
		}
		return true
	})
	t.holdNewcomer(&v)
	t.learners.extract(v.Partitions, v.RepairsMax)
	if len(t.promoting) > 0 {
		t.growLargeFirst(v.Partitions)
	}
	v.Count()
	return &v
}

func (t *PlanTask) partitionView(k keyspaceRecord, d *kv.Descriptor, ps *partitionState, led bool) placement.Partition {
	p := placement.Partition{
		Descriptor: d,
		Want:       t.voterTargets.of(d),
		Bytes:      ps.size.bytes,
		Damaged:    ps.damaged,
		Unready:    ps.place.refusedBy(t.now),
		Failed:     ps.failure.targets,
		Load:       ps.place.load(t.now),
		Busy:       ps.busy(d, t.now),
		Paused:     t.now < ps.failure.until,
		Pinned:     t.now < ps.pinnedUntil,
		Kept:       ps.place.kept, // rule Z19
		HoldDown:   ps.place.crossings.holdDown(t.now),
	}
	if d.Partition == kv.SystemPartition {
		p.HoldDown = max(placement.SystemHoldDownMin, t.handovers.holdDown(t.now))
		p.Load.Rests = t.now < t.handoverAt
	}
	if led {
		p.Leader = ps.leader
	}
	if h := &ps.split; k.splittable(t.version) {
		p.Split = placement.SplitRights{
			BySize: h.bytesBefore == 0 && t.now >= h.sizeAfter,
			ByLoad: t.now >= max(h.loadAfter, h.sampleEnd),
			Sample: t.now >= h.sampleAt,
		}
	}
	return p
}

func (ps *partitionState) busy(d *kv.Descriptor, now kv.Instant) bool {
	backingOff := now < ps.failure.until && !ps.failure.optional
	return ps.operator != nil || ps.merge.running || backingOff || ps.pendingDescriptor.generation > d.Generation
}

// Planned starts the steps of a completed plan. It skips steps whose preconditions have changed
// since TakePlan.
func (m *Machine) Planned(t *PlanTask) {
	if m.lead != nil {
		m.lead.plans.finish(t)
	}
}

func (pl *plans) finish(t *PlanTask) {
	if pl.task != t {
		return // the task belongs to another term
	}
	pl.task = nil
	pl.advice = t.advice
	pl.partitions.release()
	if len(t.steps) == 0 || !t.voterTargets.equal(pl.state.voterTargets()) {
		return
	}
	changed := pl.changedNodes(t)
	// If the plan moves the core's leader, this leader's operators and unproposed events will be
	// lost. Flush the events, and leave replica moves other than repairs to the next leader.
	handsOver := slices.ContainsFunc(t.steps, func(x placement.Operator) bool {
		return x.Kind == placement.MoveLeader && x.Partition == kv.SystemPartition
	})
	if handsOver {
		pl.events.flushNow()
	}
	for i := range t.steps {
		x := &t.steps[i]
		balances := x.Cause == placement.ForBalance || x.Cause == placement.ForRegion ||
			x.Cause == placement.ForLoad && x.Kind == placement.ReplaceReplica
		leftToNext := handsOver && x.Kind != placement.MoveLeader && x.Cause != placement.ForRepair
		if leftToNext || balances && pl.nodes.silence(x.Node) > reportsMissed {
			continue
		}
		if x.Partition == kv.SystemPartition && x.Kind == placement.ReplaceReplica && pl.nodes.coreTooLarge() {
			continue // The core is about to shrink, and the new voter could move its majority to another domain.
		}
		if !changed[x.Node] && pl.unchanged(t, x.Partition, changed) && !pl.shrink.delays(x, pl.nodes) {
			pl.startStep(t, x)
		}
	}
}

// changedNodes returns the nodes whose liveness or eligibility has changed since the plan's
// snapshot.
func (pl *plans) changedNodes(t *PlanTask) map[kv.NodeID]bool {
	changed := map[kv.NodeID]bool{}
	for i := range t.view.Nodes {
		was := &t.view.Nodes[i]
		if info, ok := pl.state.node(was.Node); ok { // skip a deleted node, which had no replicas
			is := pl.nodes.view(info)
			changed[was.Node] = is.Liveness != was.Liveness || is.Draining != was.Draining ||
				is.Leaving != was.Leaving || is.Full != was.Full || is.Resting && !was.Resting
		}
	}
	return changed
}

// unchanged reports whether a partition and its nodes are still as the plan saw them.
//
// The planner ran while the event loop went on, so any of its inputs may be out of date. A skipped
// step costs only one round, because the next plan starts from the current state. Comparing the
// descriptors by pointer suffices, because a stored one is never modified.
func (pl *plans) unchanged(t *PlanTask, p kv.PartitionID, changed map[kv.NodeID]bool) bool {
	d, ok := pl.state.partition(p)
	if !ok || pl.state.phase(d) == phaseDropping {
		return false
	}
	is := pl.partitions.peek(p)
	was, _ := t.parts.Get(is) // the entry exists, because the partition had a leader
	old, _ := t.descriptors.Get(d)
	return d == old && !is.busy(d, pl.env.now) && is.leader == was.leader && slices.Equal(is.damaged, was.damaged) &&
		is.place.cooldownUntil == was.place.cooldownUntil &&
		!slices.ContainsFunc(d.Replicas, func(r kv.Replica) bool { return changed[r.Node] })
}

func (pl *plans) startStep(t *PlanTask, x *placement.Operator) {
	o := &operator{partition: x.Partition, cause: x.Cause, reason: x.Reason, planned: true}
	if x.Kind == placement.ReplaceReplica || x.Kind == placement.Split {
		pl.settlesAt = pl.env.now + settleTime
	}
	switch x.Kind {
	case placement.AddReplica, placement.ReplaceReplica:
		o.add = x.Node
		o.remove = x.Old
		o.learner = pl.state.roster[x.Node].stage == stageLearner || t.holdsNewcomer && x.Node == t.newcomer
	case placement.RemoveReplica:
		o.remove = x.Node
	case placement.MoveLeader:
		o.moveTo = x.Node
		o.coolsDown = x.Work > 0 && x.Cause != placement.ForDrain && x.Cause != placement.ForRegion
		if x.Crosses {
			pl.countCrossing(x.Partition)
		}
		pl.nodes.addWorkMove(x)
	case placement.Split:
		o.split = &splitStep{}
	case placement.Sample:
		pl.splits.sample(x.Partition)
		return
	}
	pl.operators.start(o)
}
