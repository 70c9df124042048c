package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// operators runs the steps that change the replicas, the leader or the span of a partition.
type operators struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog
	nodes      *nodeTable
	splits     *splits
	merges     *merges
	admin      *adminRequests

	running []*operator // oldest first
}

// operator is one change that the core asks of a partition's leader: a replica change, a leader
// move or a split. Its order is repeated until the partition's descriptor or leader shows the
// change.
type operator struct {
	partition kv.PartitionID
	add       kv.NodeID
	remove    kv.NodeID
	moveTo    kv.NodeID
	split     *splitStep
	cause     placement.Cause
	coolsDown bool // with moveTo: start leaderCooldown after the move
	learner   bool // with add: the new replica gets no vote
	planned   bool // started by the planner, not by an administrator
	reason    string
	waiter    *pendingRequest // the admin request that started it, or nil

	generation kv.Generation // last observed generation of the descriptor
	progressAt kv.Instant
	startedAt  kv.Instant
	sent       sentOrder
	retries    int // number of errors from the partition's leader tolerated so far
}

// sentOrder records the last order that an operator sent.
type sentOrder struct {
	to   kv.NodeID
	at   kv.Instant
	term kv.Term // the recipient's reported term as the partition's leader
}

const reasonAdministrator = "requested by an administrator"

// kind returns the operator's name in listings and events.
func (o *operator) kind() string {
	switch {
	case o.split != nil:
		return "split"
	case o.moveTo != 0:
		return "move-leader"
	case o.add == 0:
		return "remove-replica"
	case o.remove == 0:
		return "add-replica"
	}
	return "move-replica"
}

// optional reports whether the partition is healthy without the operator. The status reports
// neither an optional operator nor its failure as a problem.
func (o *operator) optional() bool {
	return o.split != nil || o.cause != placement.ForRepair && o.cause != placement.ForDrain
}

func (o *operator) String() string {
	switch {
	case o.split != nil:
		return "the partition is split: " + o.reason
	case o.moveTo != 0:
		return fmt.Sprintf("the leader moves to node %d: %s", o.moveTo, o.reason)
	case o.add != 0 && o.remove != 0:
		return fmt.Sprintf("a replica moves from node %d to node %d: %s", o.remove, o.add, o.reason)
	case o.add != 0:
		return fmt.Sprintf("a replica is added on node %d: %s", o.add, o.reason)
	}
	return fmt.Sprintf("the replica on node %d is removed: %s", o.remove, o.reason)
}

// done reports whether the descriptor and the leader show the operator's change. It is always false
// for a split, which ends in splits.applied.
func (o *operator) done(d *kv.Descriptor, leader kv.NodeID) bool {
	if o.moveTo != 0 {
		return leader == o.moveTo
	}
	added, has := d.ReplicaOn(o.add)
	_, there := d.ReplicaOn(o.remove)
	return o.split == nil && (o.add == 0 || added.Role == kv.RoleVoter || o.learner && has) && !there
}

const (
	operatorRetry     = kv.Instant(2 * time.Second)
	leaderMoveTimeout = kv.Instant(10 * time.Second)
	// manualMovePin is how long the balancer leaves a partition alone after an administrator has
	// moved one of its replicas.
	manualMovePin      = kv.Instant(time.Hour)
	operatorRetriesMax = 3
	// The backoff after a failed operator doubles with each consecutive failure, up to doublingsMax
	// times for balancing and doublingsUrgentMax times for more urgent steps.
	doublingsMax, doublingsUrgentMax = 5, 3
)

func (ops *operators) start(o *operator) {
	d, _ := ops.state.partition(o.partition)
	o.generation = d.Generation
	o.progressAt = ops.env.now
	o.startedAt = ops.env.now
	ops.partitions.edit(o.partition).operator = o
	ops.running = append(ops.running, o)
	ops.drive(o)
}

// tick drives every operator, oldest first.
func (ops *operators) tick() {
	for _, o := range slices.Clone(ops.running) {
		ops.drive(o)
	}
}

// drive ends an operator that has completed or cannot succeed. Otherwise it sends the operator's
// order when that is due.
func (ops *operators) drive(o *operator) {
	if !ops.env.ticked {
		return // the current time is unknown before the first tick
	}
	d, ok := ops.state.partition(o.partition)
	if !ok || ops.state.phase(d) == phaseDropping {
		ops.end(o, kv.Errorf(kv.NotFound, "partition %d was dropped", o.partition))
		return
	}
	ps := ops.partitions.edit(o.partition)
	if o.done(d, ps.leader) {
		ops.complete(o)
		return
	}
	if ops.obsolete(o, d) {
		ops.end(o, nil)
		return
	}
	// A new generation is progress, such as an added learner. The partition's leader ignores orders
	// for the old one, so the order is sent again at once.
	if d.Generation != o.generation {
		o.generation = d.Generation
		o.progressAt = ops.env.now
		o.sent.to = 0
	}
	added, _ := d.ReplicaOn(o.add)
	switch {
	case o.moveTo != 0 && ops.nodes.liveness(o.moveTo) != kv.NodeLive:
		ops.end(o, kv.Errorf(kv.Unavailable, "node %d, which should lead partition %d, is not responding",
			o.moveTo, o.partition))
	case ops.env.now-o.progressAt >= ops.timeout(o):
		ops.fail(o, "timed out without progress")
	case o.moveTo != 0 && o.sent.to == ps.leader && o.sent.term < ps.term:
		// The node that got the order leads again in a later term, so the transfer has failed.
		// Do not retry, because each attempt blocks writes for an election timeout.
		ops.fail(o, fmt.Sprintf("node %d did not take over leadership", o.moveTo))
	case o.add != 0 && ops.nodes.liveness(o.add) == kv.NodeDead:
		ops.fail(o, fmt.Sprintf("node %d, the target for the new replica, is dead", o.add))
	case o.add != 0 && slices.Contains(ps.damaged, added.ID):
		ops.fail(o, fmt.Sprintf("the new replica on node %d is damaged", o.add))
	case o.split != nil && !ops.splits.prepare(o, d):
	case ps.leader != 0 && (o.sent.to != ps.leader || ops.env.now-o.sent.at >= operatorRetry):
		o.sent = sentOrder{ps.leader, ops.env.now, ps.term}
		ops.env.sink.Order(ps.leader, ops.orderOf(o))
	}
}

// timeout returns how long an operator may run without progress.
func (ops *operators) timeout(o *operator) kv.Instant {
	switch {
	case o.moveTo != 0:
		return leaderMoveTimeout
	case o.split != nil:
		return splitTimeout
	}
	return kv.Instant(ops.env.opts.OperatorMax)
}

// obsolete reports whether the operator would remove a healthy voter that is no longer surplus.
// This can happen because a descriptor reported during a membership change lists the voters of both
// configurations.
func (ops *operators) obsolete(o *operator, d *kv.Descriptor) bool {
	r, there := d.ReplicaOn(o.remove)
	if !o.planned || o.add != 0 || !there || r.Role != kv.RoleVoter {
		return false
	}
	if ops.nodes.liveness(o.remove) != kv.NodeLive || slices.Contains(ops.partitions.edit(d.Partition).damaged, r.ID) {
		return false
	}
	return voters(d) <= ops.state.wantedVoters(d)
}

func (ops *operators) orderOf(o *operator) Order {
	p, reason := o.partition, shorten(o.reason, kv.LocalityBytesMax)
	switch {
	case o.split != nil:
		return Order{Split: &SplitOrder{
			Partition:  p,
			Generation: o.generation,
			New:        ops.state.splits.next[p],
			At:         o.split.at,
			ByLoad:     o.cause == placement.ForLoad,
		}}
	case o.moveTo != 0:
		return Order{MoveLeader: &LeaderMove{Partition: p, To: o.moveTo, Reason: reason}}
	}
	return Order{ChangeReplicas: &ReplicaChange{
		Partition:  p,
		Generation: o.generation,
		Add:        o.add,
		Remove:     o.remove,
		Reason:     reason,
		Learner:    o.learner,
	}}
}

// orderFailed handles an error from the leader that received the order. A leader aborts its replica
// change with an error when it transfers leadership, which it must do if its own replica is being
// removed. Such errors are tolerated a few times, because the next leader continues with the data
// that was already copied.
func (ops *operators) orderFailed(o *operator, why string) {
	if (o.planned && o.add != 0 || o.sent.to == o.remove) && o.retries < operatorRetriesMax {
		o.retries++
		return
	}
	ops.fail(o, why)
}

// fail abandons an operator and starts a backoff period for its partition. After a failed leader
// move, the backoff applies only to the target node.
func (ops *operators) fail(o *operator, why string) {
	now, ps := ops.env.now, ops.partitions.edit(o.partition)
	f := &ps.failure
	f.why = fmt.Sprintf("%v; abandoned: %s", o, why)
	f.at = now
	f.quiet = o.optional()
	if o.moveTo != 0 {
		ps.place.refuse(o.moveTo, now, ops.env.opts.OperatorPause)
	} else {
		doublings := doublingsUrgentMax
		if o.cause == placement.ForBalance {
			doublings = doublingsMax
		}
		f.until = now.Add(ops.env.opts.OperatorPause << min(f.count, doublings))
		f.count++
		f.optional = o.optional()
		if o.add != 0 && !slices.Contains(f.targets, o.add) {
			f.targets = append(slices.Clone(f.targets), o.add)
		}
	}
	ops.events.add(kv.Event{
		Kind:      eventGivenUp,
		Partition: o.partition,
		Node:      cmp.Or(o.moveTo, o.add, o.remove),
		Text:      f.why,
	})
	ops.end(o, kv.Errorf(kv.Unavailable, "partition %d: the change was abandoned: %s", o.partition, why))
}

// complete ends an operator that has succeeded.
func (ops *operators) complete(o *operator) {
	ps := ops.partitions.edit(o.partition)
	ps.failure.why = ""
	// A removal does not reset the backoff, because one follows every failed snapshot transfer as
	// cleanup.
	if o.add != 0 {
		ps.failure = failure{}
	}
	if !o.planned {
		ps.pinnedUntil = ops.env.now + manualMovePin
	}
	if o.coolsDown {
		ps.place.cooldownUntil = ops.env.now + leaderCooldown
	}
	ops.events.addDecision(o.partition, o.kind(), cmp.Or(o.moveTo, o.add, o.remove), o.String())
	ops.end(o, nil)
	ops.followReplica(o)
}

func (ops *operators) end(o *operator, err *kv.Error) {
	ops.running = slices.DeleteFunc(ops.running, func(x *operator) bool { return x == o })
	if ops.partitions.peek(o.partition).operator == o {
		ops.partitions.edit(o.partition).operator = nil
	}
	switch {
	case o.waiter == nil:
	case err != nil:
		ops.admin.reply(o.waiter, nil, err)
	case o.split != nil:
		o.waiter.operator = nil // splits.driveRequest handles the remaining steps
	default:
		ops.admin.reply(o.waiter, &kv.AdminResponse{}, nil)
	}
}

func (ops *operators) list() *kv.OperatorsAnswer {
	a := &kv.OperatorsAnswer{Operators: ops.merges.list()}
	for _, o := range ops.running {
		s := kv.OperatorStatus{
			Partition: o.partition,
			Kind:      o.kind(),
			From:      o.remove,
			To:        o.add,
			Reason:    o.reason,
			Step:      ops.describeStep(o),
			Age:       time.Duration(ops.env.now - o.startedAt),
		}
		if o.moveTo != 0 {
			s.From = o.sent.to
			s.To = o.moveTo
		}
		a.Operators = append(a.Operators, s)
	}
	return a
}

// describeStep returns a description of the step that an operator is at.
func (ops *operators) describeStep(o *operator) string {
	d, ok := ops.state.partition(o.partition)
	if !ok || ops.nodes.liveness(ops.partitions.peek(o.partition).leader) != kv.NodeLive {
		return "waiting for a leader"
	}
	switch added, has := d.ReplicaOn(o.add); {
	case o.split != nil && ops.state.splits.next[o.partition] == 0:
		return "reserving an id"
	case o.split != nil && o.split.slotUntil == 0:
		return "waiting for other splits"
	case o.split != nil:
		return "cutting"
	case o.moveTo != 0:
		return "handing over"
	case o.add != 0 && ops.nodes.liveness(o.add) != kv.NodeLive:
		return fmt.Sprintf("waiting for node %d, which is silent", o.add)
	case o.add != 0 && !has:
		return "adding a learner"
	case added.Role == kv.RoleLearner:
		return "copying"
	}
	return "removing the old replica"
}
