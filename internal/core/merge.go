package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

const (
	// freezeMax is how long a merge may block requests before it is aborted. It allows one second
	// for the drain, and two for a commit and an engine flush on every replica.
	freezeMax = kv.Instant(3 * time.Second)
	// freezeSlowMax replaces freezeMax if most of the replicas have slow disks. The drain, the
	// commit and the flush take about twenty syncs.
	freezeSlowMax = kv.Instant(20 * time.Second)
	// freezeRoundTrips is the number of round trips that both limits add: eight for the drain, and
	// four for the order, the commit and the reports (rule L120).
	freezeRoundTrips = 12
	// freezeRetry is short, because one partition may already be frozen while the other's order is
	// lost.
	freezeRetry = kv.Instant(250 * time.Millisecond)
	// thawPause is how long a partition counts as frozen after the last sign of an abandoned merge.
	// It allows for the report of its new generation.
	thawPause = kv.Instant(time.Second)
)

// merges drives the merges of partitions (docs/design/merges.md). merge_plan.go chooses them.
type merges struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog
	nodes      *nodeTable
	operators  *operators
	admin      *adminRequests

	requests []*pendingRequest // admin requests, oldest first
	running  []*merge          // oldest first
	cursor   kv.Key            // where the search for idle neighbors continues
}

// merge is a merge that this leader has started, until it is committed or aborted.
type merge struct {
	sides     [2]mergeSide   // lower and upper
	moved     int            // index of the side whose replicas move to the nodes of the other
	id        kv.PartitionID // of the merged partition; 0 until it is reserved
	phase     mergePhase
	term      kv.Term // highest term of a frozen replica
	reason    string
	waiter    *pendingRequest // nil if the merge is automatic
	failure   string          // why the merge is being aborted
	startedAt kv.Instant
	orderAt   kv.Instant // when to send the freeze orders again
	frozenAt  kv.Instant // when the first freeze orders were sent
	limit     kv.Instant // how long the freeze may take
}

type mergeSide struct {
	partition  kv.PartitionID
	generation kv.Generation // at the reservation
	awaited    []kv.NodeID   // nodes that have not confirmed the freeze
}

// mergePhase is the step of a merge, as listed among the operators.
type mergePhase string

const (
	mergeAligning  mergePhase = "aligning replicas"
	mergeReserving mergePhase = "reserving an id"
	mergeFreezing  mergePhase = "freezing"
	mergeDeciding  mergePhase = "deciding"
)

// mergeHistory holds the inputs for deciding whether a partition merges.
type mergeHistory struct {
	running  bool       // the planner leaves the partition alone, so that it cannot undo the alignment
	busyAt   kv.Instant // when the partition was last busy or split, on the clock leaderEnv.listened
	retryAt  kv.Instant // end of the backoff for automatic merges
	thawedAt kv.Instant // when the freeze of an abandoned merge is presumed to have ended
	failures int
}

func (mg *merges) start(lower, upper *kv.Descriptor, reason string, w *pendingRequest) {
	x := &merge{phase: mergeAligning, reason: reason, waiter: w, startedAt: mg.env.now}
	a, b := mg.partitions.edit(lower.Partition), mg.partitions.edit(upper.Partition)
	x.sides[0].partition = a.id
	x.sides[1].partition = b.id
	a.merge.running = true
	b.merge.running = true
	if b.size.stored <= a.size.stored {
		x.moved = 1
	}
	mg.running = append(mg.running, x)
}

// of returns the running merge that involves or creates a partition, or nil.
func (mg *merges) of(p kv.PartitionID) *merge {
	for _, x := range mg.running {
		if x.id == p || x.sides[0].partition == p || x.sides[1].partition == p {
			return x
		}
	}
	return nil
}

func (mg *merges) tick() {
	for _, id := range sortedKeys(mg.state.merges) {
		mg.finish(id)
	}
	mg.requests = slices.DeleteFunc(mg.requests, func(w *pendingRequest) bool { return !mg.admin.isWaiting(w) })
	for _, w := range mg.requests {
		mg.driveRequest(w)
	}
	for _, x := range slices.Clone(mg.running) {
		switch x.phase {
		case mergeAligning:
			mg.align(x)
		case mergeFreezing:
			mg.freeze(x)
		}
	}
}

// finish aborts an earlier leader's undecided merge, and forgets a merge that is complete.
func (mg *merges) finish(id kv.PartitionID) {
	ps := mg.partitions.peek(id)
	switch {
	case mg.of(id) != nil:
	case mg.state.merges[id].term == 0:
		// The confirmations of the freeze were lost with that leader. An abort is always safe,
		// because no node converts its replicas before the merge is committed (rule X15).
		mg.awaitThaw(mg.state.merges[id].lower)
		mg.awaitThaw(mg.state.merges[id].upper)
		mg.env.propose(&decideMerge{Merged: id})
	case !slices.ContainsFunc(ps.orders, func(o *order) bool { return o.order.Convert != nil }):
		mg.env.propose(&forgetMerge{mergeTarget{id}})
	}
}

// awaitThaw delays the next merge of a partition that may be frozen for an abandoned one. The thaw
// raises its generation, so its leader would ignore the next freeze order while the other half
// waits.
func (mg *merges) awaitThaw(p kv.PartitionID) {
	if mg.state.byID[p] != nil {
		mg.partitions.edit(p).merge.thawedAt = mg.env.now + thawPause
	}
}

// align moves one replica at a time until both partitions are on the same nodes. It gives up when a
// partition needs the planner, for example for a repair.
func (mg *merges) align(x *merge) {
	moved, fixed := mg.state.byID[x.sides[x.moved].partition], mg.state.byID[x.sides[1-x.moved].partition]
	if why := cmp.Or(mg.unhealthy(moved), mg.unhealthy(fixed)); why != "" {
		mg.fail(x, why)
		return
	}
	if mg.changing(moved) || mg.changing(fixed) {
		return
	}
	add, remove := onlyIn(fixed, moved), onlyIn(moved, fixed)
	switch f, t := mg.partitions.peek(moved.Partition).failure, mg.state.voterTargets(); {
	case f.why != "" && f.at > x.startedAt:
		mg.fail(x, f.why)
	case !t.complete(moved) || !t.complete(fixed):
		mg.fail(x, "the replicas were changed meanwhile")
	case len(add) > 0:
		o := &operator{
			partition: moved.Partition,
			cause:     placement.ForBalance,
			planned:   true,
			reason:    fmt.Sprintf("it is about to merge with partition %d", fixed.Partition),
		}
		o.add, o.remove = mg.nearest(add, remove)
		// The factor leaves room for the engine to compact the copy.
		disk := mg.nodes.node(o.add).usableDisk()
		if disk.Total > 0 && disk.Free <= 2*mg.partitions.peek(o.partition).size.stored {
			mg.fail(x, fmt.Sprintf("node %d has no disk space for a replica of partition %d", o.add, o.partition))
			return
		}
		mg.operators.start(o)
	default:
		x.phase = mergeReserving
		mg.env.propose(&reserveMerge{Lower: x.sides[0].partition, Upper: x.sides[1].partition})
	}
}

// nearest returns the pair of nodes whose localities agree furthest. Replicas thus move within
// their failure domains first, and no domain ever holds more of them than before or after the
// alignment.
func (mg *merges) nearest(add, remove []kv.NodeID) (to, from kv.NodeID) {
	best := -1
	for _, a := range add {
		for _, r := range remove {
			x, _ := mg.state.node(a)
			y, _ := mg.state.node(r)
			xs, ys, n := strings.Split(x.Locality, ","), strings.Split(y.Locality, ","), 0
			for n < min(len(xs), len(ys)) && xs[n] == ys[n] {
				n++
			}
			if n > best {
				best = n
				to = a
				from = r
			}
		}
	}
	return to, from
}

// freeze repeats the freeze orders until the deadline.
func (mg *merges) freeze(x *merge) {
	if mg.env.now < x.orderAt {
		return
	}
	x.orderAt = mg.env.now + freezeRetry
	for _, s := range x.sides {
		switch leader := mg.partitions.peek(s.partition).leader; {
		case len(s.awaited) == 0:
		case mg.env.now >= x.frozenAt+x.limit:
			mg.abort(x, fmt.Sprintf("the replicas of partition %d on nodes %v were not ready within %v",
				s.partition, s.awaited, time.Duration(x.limit)))
		case leader != 0:
			mg.env.sink.Order(leader, Order{Freeze: &FreezeOrder{
				Partition:  s.partition,
				Generation: s.generation,
				Into:       x.id,
			}})
		}
	}
}

// Frozen handles the report of a frozen replica.
func (m *Machine) Frozen(from kv.NodeID, r FreezeReport) {
	switch {
	case m.lead == nil:
	case m.state.byID[r.Partition] != nil && m.Retired(r.Into): // a commit would have deleted the partition
		m.sink.Order(from, Order{Freeze: &FreezeOrder{Partition: r.Partition, Into: r.Into, Thaw: true}})
		mg := &m.lead.merges
		mg.awaitThaw(r.Partition)
		if x := mg.of(r.Partition); x != nil {
			mg.abort(x, fmt.Sprintf("partition %d is still frozen for an abandoned merge", r.Partition))
		}
	case r.Term != 0:
		m.lead.merges.confirm(from, r)
	}
}

// confirm counts a durable freeze, and commits the merge once every replica has one (rule X14).
func (mg *merges) confirm(from kv.NodeID, r FreezeReport) {
	x := mg.of(r.Partition)
	if x == nil || x.id != r.Into || x.phase != mergeFreezing {
		return
	}
	// The merged partition would have the damaged replicas of both halves, and could lack a
	// majority.
	for _, s := range x.sides {
		if len(mg.partitions.peek(s.partition).damaged) > 0 {
			mg.abort(x, fmt.Sprintf("partition %d has a replica that is damaged", s.partition))
			return
		}
	}
	x.term = max(x.term, r.Term)
	for i := range x.sides {
		if s := &x.sides[i]; s.partition == r.Partition {
			s.awaited = slices.DeleteFunc(s.awaited, func(n kv.NodeID) bool { return n == from })
		}
	}
	if max(len(x.sides[0].awaited), len(x.sides[1].awaited)) == 0 {
		x.phase = mergeDeciding
		mg.env.propose(&decideMerge{Merged: x.id, Term: x.term, Requested: x.waiter != nil})
	}
}

// orderFailed aborts a merge if a leader could not drain its partition.
func (mg *merges) orderFailed(done OrderDone) {
	if x := mg.of(done.Partition); x != nil {
		mg.abort(x, fmt.Sprintf("partition %d could not stop: %s", done.Partition, done.Err))
	}
}

// abort proposes to abort a merge that is freezing. Before that phase no partition is frozen for
// it. After it a decision has been proposed already, and only the first one counts.
func (mg *merges) abort(x *merge, why string) {
	if x.phase == mergeFreezing {
		x.phase = mergeDeciding
		x.failure = why
		mg.env.propose(&decideMerge{Merged: x.id})
	}
}

// commandApplied continues the merge that waits for a command.
func (mg *merges) commandApplied(c command, res result) {
	const changed = "the partitions were changed meanwhile"
	switch c := c.(type) {
	case *reserveMerge:
		if x := mg.of(c.Lower); x != nil && res.touched == nil {
			mg.fail(x, changed)
		} else if x != nil {
			mg.reserved(x)
		}
	case *decideMerge:
		if x := mg.of(c.Merged); x != nil && res.touched == nil {
			mg.fail(x, cmp.Or(x.failure, changed))
		} else if x != nil {
			mg.committed(x)
		}
	}
}

func (mg *merges) reserved(x *merge) {
	// This runs directly after reserveMerge is applied, so the last allocated ID is the merge's.
	x.id = mg.state.ids.Partition - 1
	x.phase = mergeFreezing
	x.frozenAt = mg.env.now
	x.limit = freezeMax
	if d := mg.state.merges[x.id].merged; mg.slowDisks(d) > len(d.Replicas)/2 {
		x.limit = freezeSlowMax
	}
	x.limit = x.limit.Add(freezeRoundTrips * mg.nodes.farthest(mg.state.merges[x.id].merged))
	for i := range x.sides {
		s := &x.sides[i]
		d := mg.state.byID[s.partition]
		s.generation = d.Generation
		for _, r := range d.Replicas {
			s.awaited = append(s.awaited, r.Node)
		}
	}
	mg.freeze(x)
}

// committed passes the sizes and the idle time on, so that the merged partition can merge again at
// once.
func (mg *merges) committed(x *merge) {
	lower, upper := mg.partitions.peek(x.sides[0].partition), mg.partitions.peek(x.sides[1].partition)
	ps := mg.partitions.edit(x.id)
	a, b := lower.size, upper.size
	ps.size = size{
		keys:    a.keys + b.keys,
		bytes:   a.bytes + b.bytes,
		garbage: a.garbage + b.garbage,
		stored:  a.stored + b.stored,
		history: a.history + b.history,
	}
	ps.merge.busyAt = max(lower.merge.busyAt, upper.merge.busyAt)
	ps.pinnedUntil = max(lower.pinnedUntil, upper.pinnedUntil)
	text := fmt.Sprintf("partitions %d and %d were merged into partition %d: %s", lower.id, upper.id, x.id, x.reason)
	mg.events.addDecision(x.id, "merge", 0, text)
	mg.running = slices.DeleteFunc(mg.running, func(y *merge) bool { return y == x })
}

// fail ends a merge that has no record, and starts a backoff.
func (mg *merges) fail(x *merge, why string) {
	mg.running = slices.DeleteFunc(mg.running, func(y *merge) bool { return y == x })
	for _, s := range x.sides {
		if mg.state.byID[s.partition] != nil {
			h := &mg.partitions.edit(s.partition).merge
			h.running = false
			h.retryAt = mg.env.now.Add(mg.env.opts.OperatorPause << min(h.failures, doublingsMax))
			h.failures++
		}
		if x.id != 0 {
			mg.awaitThaw(s.partition)
		}
	}
	text := fmt.Sprintf("partitions %d and %d are merged: %s; abandoned: %s",
		x.sides[0].partition, x.sides[1].partition, x.reason, why)
	mg.events.add(kv.Event{Kind: eventGivenUp, Partition: x.sides[0].partition, Text: text})
	if w := x.waiter; w != nil && mg.admin.isWaiting(w) {
		mg.refuse(w, why)
	}
}

func (mg *merges) list() (all []kv.OperatorStatus) {
	for _, x := range mg.running {
		all = append(all, kv.OperatorStatus{
			Partition: x.sides[0].partition,
			Kind:      "merge",
			Step:      string(x.phase),
			Age:       time.Duration(mg.env.now - x.startedAt),
			Reason:    fmt.Sprintf("with partition %d: %s", x.sides[1].partition, x.reason),
		})
	}
	return all
}
