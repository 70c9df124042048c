package core

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Report learns what a node says of itself, and that it lives.
func (m *Machine) Report(from kv.NodeID, r *Report) {
	if m.lead == nil {
		return
	}
	info, ok := m.state.node(from)
	if !ok {
		return
	}
	ns := m.lead.members.node(from)
	if info.Replaced {
		ns.heardBound = m.state.bound
	}
	was := ns.damaged()
	ns.report(m.lead.env.listened, r)
	m.lead.versions.countReport(ns, r.Loop)
	m.reportLeaders(from, ns, r)
	for _, c := range r.Charges {
		if m.lead.partitions.peek(c.Partition).leader == from {
			m.lead.partitions.edit(c.Partition).size.charges = c.Keyspaces
		}
	}
	m.reportHeld(from, r)
	m.reportDamaged(was, ns.damaged())
	if r.Complete {
		m.sink.Retain(from, m.lead.holds.retain(r.Loop))
	}
}

func (m *Machine) reportLeaders(from kv.NodeID, ns *nodeState, r *Report) {
	named := make(map[kv.PartitionID]struct{}, len(r.Leaders))
	for i := range r.Leaders {
		named[r.Leaders[i].Partition] = struct{}{}
		m.reportLeader(from, &r.Leaders[i])
	}
	if !r.Complete {
		return
	}
	for _, p := range sortedKeys(ns.leads) {
		if _, still := named[p]; !still && r.covers(p) {
			m.lead.members.setLeader(p, m.lead.partitions.edit(p), 0)
		}
	}
}

func (m *Machine) reportLeader(from kv.NodeID, r *LeaderReport) {
	d, ok := m.state.partition(r.Partition)
	if !ok {
		if m.state.splits.reserved[r.Partition] {
			m.lead.splits.keepEarly(from, *r)
		}
		return
	}
	ps := m.lead.partitions.edit(r.Partition)
	if r.Term < ps.term {
		return // it does not know yet that it was deposed
	}
	ps.term, ps.applied = r.Term, r.Applied
	if r.Descriptor == nil || sameSpan(d, r.Descriptor) { // the size is that of the record's span
		ps.measured(size{r.Keys, r.Bytes, r.Garbage, r.Stored, r.History, ps.size.charges}, m.lead.env.now)
	}
	m.lead.members.setLeader(r.Partition, ps, from)
	m.leaderHeard(r.Partition)
	n := r.Descriptor
	if n == nil || n.Generation <= d.Generation || n.Partition != r.Partition || n.Keyspace != d.Keyspace {
		return
	}
	if n.Generation <= ps.pendingDescriptor.generation && m.lead.env.now-ps.pendingDescriptor.at < proposalRetry {
		return // under way
	}
	if err := n.Validate(); err != nil {
		ps.failure.note(err.Error(), m.lead.env.now)
		return
	}
	if err := m.state.checkSpan(d, n); err != nil {
		ps.failure.note(err.Message, m.lead.env.now)
		return
	}
	m.noticeMove(ps, d, n)
	ps.pendingDescriptor.generation, ps.pendingDescriptor.at = n.Generation, m.lead.env.now
	m.lead.env.propose(&putDescriptor{Descriptor: n})
}

// noticeMove pins a partition that has got a replica which no operator has ordered: an administrator has asked its leader.
// The pause keeps the learner from being taken for a stray one at once.
func (m *Machine) noticeMove(ps *partitionState, old, d *kv.Descriptor) {
	r := d.Replicas[len(d.Replicas)-1]
	if r.ID < old.NextReplica || ps.operator != nil && ps.operator.add == r.Node || ps.pendingDescriptor.generation > old.Generation {
		return
	}
	if time.Duration(m.lead.env.listened) < m.opts.SuspectAfter {
		return // the leader before this one may have ordered it
	}
	ps.pinnedUntil = m.lead.env.now + replicaRest
	ps.failure = failure{optional: true, until: m.lead.env.now.Add(m.opts.OperatorPause)}
	m.lead.events.addDecision(d.Partition, "add-replica", r.Node, fmt.Sprintf("a replica is added on node %d: %s", r.Node, reasonAdministrator))
}

// setLeader keeps nodeState.leads and partitionState.leader the same.
func (m *members) setLeader(p kv.PartitionID, ps *partitionState, n kv.NodeID) {
	if ps.leader == n {
		return
	}
	if ps.leader != 0 {
		delete(m.node(ps.leader).leads, p)
	}
	ps.leader = n
	if n != 0 {
		m.node(n).leads[p] = struct{}{}
	}
}

// reportHeld learns which ordered replicas exist, and orders those away that nothing knows.
func (m *Machine) reportHeld(from kv.NodeID, r *Report) {
	drops := 0
	for _, h := range r.Held {
		switch m.classifyReplica(from, h) {
		case replicaMember:
			if !slices.Contains(m.lead.partitions.peek(h.Partition).exist, h.Replica) {
				m.lead.orders.markExists(m.lead.partitions.edit(h.Partition), h.Replica)
			}
		case replicaOrphan:
			if drops++; drops <= ordersPerTickMax {
				m.sink.Order(from, Order{Drop: &DropOrder{Partition: h.Partition, Replica: h.Replica}})
			}
		}
	}
	if r.Complete {
		m.dropsSeen(from, r)
	}
}

type replicaKind uint8

const (
	replicaUnknown replicaKind = iota // newer than what is known here: left alone
	replicaMember
	replicaOrphan
)

// classifyReplica: a replica is an orphan if its partition's id was given and has no record any
// more, or if a newer descriptor than its own does not have it: ids below NextReplica never come back.
func (m *Machine) classifyReplica(from kv.NodeID, h ReplicaRef) replicaKind {
	d, ok := m.state.partition(h.Partition)
	switch {
	case m.state.cluster == nil || h.Partition >= m.state.ids.Partition || m.state.splits.reserved[h.Partition]:
		return replicaUnknown
	case !ok:
		return replicaOrphan
	case d.NodeOf(h.Replica) == from:
		return replicaMember
	case d.NodeOf(h.Replica) != 0:
		return replicaUnknown // on another node: this can only be a mistake, which dropping might make worse
	case h.Replica < d.NextReplica || m.state.phase(d) == phaseDropping:
		return replicaOrphan
	}
	return replicaUnknown
}

// dropsSeen: an ordered drop is done as well if a complete report does not name the replica.
func (m *Machine) dropsSeen(from kv.NodeID, r *Report) {
	held := map[ReplicaRef]struct{}{}
	m.state.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if k.Phase != phaseDropping {
			return true
		}
		if len(held) == 0 {
			for _, h := range r.Held {
				held[h] = struct{}{}
			}
		}
		m.state.partitionsOf(k.Keyspace, func(d *kv.Descriptor) bool {
			if rep, ok := d.ReplicaOn(from); ok && r.covers(d.Partition) {
				if _, still := held[ReplicaRef{d.Partition, rep.ID}]; !still {
					m.lead.orders.markGone(m.lead.partitions.edit(d.Partition), rep.ID)
				}
			}
			return true
		})
		return true
	})
}

func (m *Machine) reportDamaged(was, now []ReplicaRef) {
	var touched []kv.PartitionID
	for _, x := range slices.Concat(was, now) {
		touched = append(touched, x.Partition)
	}
	m.refreshDamaged(touched)
}

// refreshDamaged finds the damaged replicas of some partitions in what their nodes said last.
func (m *Machine) refreshDamaged(touched []kv.PartitionID) {
	for _, p := range touched {
		d, ok := m.state.partition(p)
		if !ok {
			continue
		}
		var damaged []kv.ReplicaID
		for _, r := range d.Replicas {
			ns := m.lead.members.nodes[r.Node]
			if ns != nil && slices.Contains(ns.damaged(), ReplicaRef{p, r.ID}) {
				damaged = append(damaged, r.ID)
			}
		}
		if !slices.Equal(m.lead.partitions.peek(p).damaged, damaged) {
			m.lead.partitions.edit(p).damaged = damaged
		}
	}
}
