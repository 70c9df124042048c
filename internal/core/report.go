package core

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// reports applies the periodic reports of the nodes to the other parts of the leader.
type reports struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	events     *eventLog
	nodes      *nodeTable
	versions   *versions
	orders     *orders
	splits     *splits
	holds      *holds
	admin      *adminRequests
}

// Report handles a node's periodic report, which also serves as its heartbeat.
func (m *Machine) Report(from kv.NodeID, r *Report) {
	if m.lead != nil {
		m.lead.reports.handle(from, r)
	}
}

func (rp *reports) handle(from kv.NodeID, r *Report) {
	info, ok := rp.state.node(from)
	if !ok {
		return
	}
	ns := rp.nodes.node(from)
	if info.Replaced {
		ns.boundAtLastReport = rp.state.bound
	}
	was := ns.damaged()
	ns.report(rp.env.listened, r)
	if len(r.RoundTrips) > 0 {
		rp.nodes.setRoundTrips(ns, r.RoundTrips)
	}
	rp.versions.countReport(ns, r.Loop)
	rp.handleLeaders(from, ns, r)
	for _, c := range r.Charges {
		if rp.partitions.peek(c.Partition).leader == from {
			rp.partitions.edit(c.Partition).size.charges = c.Keyspaces
		}
	}
	rp.handleHeld(from, r)
	rp.handleDamaged(was, ns.damaged())
	if r.Complete {
		rp.env.sink.Retain(from, rp.holds.retain(r.Loop))
	}
}

func (rp *reports) handleLeaders(from kv.NodeID, ns *nodeState, r *Report) {
	named := make(map[kv.PartitionID]struct{}, len(r.Leaders))
	for i := range r.Leaders {
		named[r.Leaders[i].Partition] = struct{}{}
		rp.handleLeader(from, &r.Leaders[i])
	}
	if !r.Complete {
		return
	}
	// A partition that a complete report omits has lost its leader. The report is complete only for
	// its own event loop, so it says nothing about the partitions of the node's other loops.
	for _, p := range sortedKeys(ns.leads) {
		if _, still := named[p]; !still && r.covers(p) {
			rp.nodes.setLeader(p, rp.partitions.edit(p), 0)
		}
	}
}

func (rp *reports) handleLeader(from kv.NodeID, r *LeaderReport) {
	d, ok := rp.state.partition(r.Partition)
	if !ok {
		if rp.state.splits.reserved[r.Partition] {
			rp.splits.keepEarly(from, *r)
		}
		return
	}
	ps := rp.partitions.edit(r.Partition)
	if r.Term < ps.term {
		return // the sender is a deposed leader
	}
	ps.term = r.Term
	ps.applied = r.Applied
	ps.place.kept = r.Kept
	ps.copied = r.Copied
	if r.Descriptor == nil || sameSpan(d, r.Descriptor) { // accept the size only if it is for the recorded span
		ps.measured(size{r.Keys, r.Bytes, r.Garbage, r.Stored, r.History, ps.size.charges}, rp.env.now)
	}
	rp.nodes.setLeader(r.Partition, ps, from)
	rp.admin.leaderReported(r.Partition)
	n := r.Descriptor
	if n == nil || n.Generation <= d.Generation || n.Partition != r.Partition || n.Keyspace != d.Keyspace {
		return
	}
	if n.Generation <= ps.pendingDescriptor.generation && rp.env.now-ps.pendingDescriptor.at < proposalRetry {
		return // already proposed
	}
	if err := n.Validate(); err != nil {
		ps.failure.note(err.Error(), rp.env.now)
		return
	}
	if err := rp.state.checkSpan(d, n); err != nil {
		ps.failure.note(err.Message, rp.env.now)
		return
	}
	rp.detectManualMove(ps, d, n)
	ps.pendingDescriptor.generation = n.Generation
	ps.pendingDescriptor.at = rp.env.now
	rp.env.propose(&putDescriptor{Descriptor: n})
}

// detectManualMove keeps the balancer away from a partition that has gained a replica which no
// operator ordered. That means that an administrator sent the request directly to the partition's
// leader. The backoff keeps the planner from immediately removing the new learner as surplus.
func (rp *reports) detectManualMove(ps *partitionState, old, d *kv.Descriptor) {
	// Replicas are sorted by ID, so a new one is the last, and its ID is at least old.NextReplica.
	r := d.Replicas[len(d.Replicas)-1]
	ordered := ps.operator != nil && ps.operator.add == r.Node
	if r.ID < old.NextReplica || ordered || ps.pendingDescriptor.generation > old.Generation {
		return
	}
	if time.Duration(rp.env.listened) < rp.env.opts.SuspectAfter {
		return // the previous core leader may have ordered the new replica
	}
	ps.pinnedUntil = rp.env.now + manualMovePin
	ps.failure = failure{optional: true, until: rp.env.now.Add(rp.env.opts.OperatorPause)}
	text := fmt.Sprintf("a replica is added on node %d: %s", r.Node, reasonAdministrator)
	rp.events.addDecision(d.Partition, "add-replica", r.Node, text)
}

// handleHeld records which replicas exist on the node, and orders it to drop orphaned replicas.
func (rp *reports) handleHeld(from kv.NodeID, r *Report) {
	drops := 0
	for _, h := range r.Held {
		switch rp.classifyReplica(from, h) {
		case replicaMember:
			// The predecessors of a damaged replica may still hold the only copy of its data (rule
			// X17).
			unconverted := rp.state.merges[h.Partition].converts(kv.Replica{ID: h.Replica}) &&
				slices.Contains(r.Damaged, h)
			if !unconverted && !slices.Contains(rp.partitions.peek(h.Partition).exist, h.Replica) {
				rp.orders.markExists(rp.partitions.edit(h.Partition), h.Replica)
			}
		case replicaOrphan:
			drops++
			if drops <= ordersPerTickMax {
				rp.env.sink.Order(from, Order{Drop: &DropOrder{Partition: h.Partition, Replica: h.Replica}})
			}
		}
	}
	for _, h := range r.Unfinished[:min(len(r.Unfinished), ordersPerTickMax)] {
		if rp.classifyReplica(from, h) == replicaOrphan {
			rp.env.sink.Order(from, Order{Drop: &DropOrder{Partition: h.Partition, Replica: h.Replica}})
		}
	}
	if r.Complete {
		rp.confirmDrops(from, r)
	}
}

type replicaKind uint8

const (
	replicaUnknown replicaKind = iota // may be newer than the core's records; left alone
	replicaMember
	replicaOrphan
)

// classifyReplica compares a reported replica with the core's records. A replica is an orphan if
// its partition ID was allocated and no longer has a record. It is also an orphan if a later
// descriptor omits it, because replica IDs below NextReplica are never reused.
func (rp *reports) classifyReplica(from kv.NodeID, h ReplicaRef) replicaKind {
	d, ok := rp.state.partition(h.Partition)
	switch {
	case rp.state.cluster == nil || h.Partition >= rp.state.ids.Partition || rp.state.splits.reserved[h.Partition]:
		// In particular, the upper half of a split exists on its nodes before it has a record.
		// Dropping it would lose its keys (rule X1).
		return replicaUnknown
	case !ok && rp.state.awaitsConversion(rp.partitions, h.Partition, from):
		return replicaUnknown
	case !ok:
		return replicaOrphan
	case d.NodeOf(h.Replica) == from:
		return replicaMember
	case d.NodeOf(h.Replica) != 0:
		// The replica is recorded on another node. That indicates a fault, which dropping it could
		// make worse.
		return replicaUnknown
	case h.Replica < d.NextReplica || rp.state.phase(d) == phaseDropping:
		return replicaOrphan
	}
	return replicaUnknown
}

// confirmDrops marks the replicas of dropped keyspaces as deleted if a complete report does not
// list them.
//
// A delayed order may still create such a replica afterwards. That is harmless: once the keyspace's
// records are deleted, the replica is reported as an orphan and dropped.
func (rp *reports) confirmDrops(from kv.NodeID, r *Report) {
	held := map[ReplicaRef]struct{}{}
	rp.state.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if k.Phase != phaseDropping {
			return true
		}
		if len(held) == 0 {
			for _, h := range r.Held {
				held[h] = struct{}{}
			}
		}
		rp.state.partitionsOf(k.Keyspace, func(d *kv.Descriptor) bool {
			if rep, ok := d.ReplicaOn(from); ok && r.covers(d.Partition) {
				if _, still := held[ReplicaRef{d.Partition, rep.ID}]; !still {
					rp.orders.markGone(rp.partitions.edit(d.Partition), rep.ID)
				}
			}
			return true
		})
		return true
	})
}

func (rp *reports) handleDamaged(was, now []ReplicaRef) {
	var touched []kv.PartitionID
	for _, x := range slices.Concat(was, now) {
		touched = append(touched, x.Partition)
	}
	rp.refreshDamaged(touched)
}

// refreshDamaged recomputes the damaged replicas of the given partitions from the last reports of
// their nodes.
func (rp *reports) refreshDamaged(touched []kv.PartitionID) {
	for _, p := range touched {
		d, ok := rp.state.partition(p)
		if !ok {
			continue
		}
		var damaged []kv.ReplicaID
		for _, r := range d.Replicas {
			ns := rp.nodes.byID[r.Node]
			if ns != nil && slices.Contains(ns.damaged(), ReplicaRef{p, r.ID}) {
				damaged = append(damaged, r.ID)
			}
		}
		if !slices.Equal(rp.partitions.peek(p).damaged, damaged) {
			rp.partitions.edit(p).damaged = damaged
		}
	}
}
