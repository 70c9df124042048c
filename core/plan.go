package core

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// PlanTask is one plan to be made off the loop.
type PlanTask struct{}

// TakePlan hands out the plan that is due, nil if none is. The next one comes only after Planned.
func (m *Machine) TakePlan() *PlanTask { return nil }

// Run makes the plan. It may run on any goroutine, while the machine goes on.
func (t *PlanTask) Run() {}

// Planned starts the steps of a plan that has run.
func (m *Machine) Planned(*PlanTask) {}

// plan starts new operators as far as the limits allow.
func (m *Machine) plan() {
	if m.state.cluster == nil {
		return
	}
	m.watchOverload()
	m.settleWork()
	v := m.view()
	for _, o := range m.lead.driver.operators {
		switch {
		case o.split != nil:
		case o.cause == placement.ForDrain:
			v.DrainMovesMax--
		case o.cause == placement.ForLoad:
			v.LoadMovesMax--
		case o.moveTo != 0:
			v.LeaderMovesMax--
		default:
			v.RepairsMax--
		}
	}
	for _, x := range placement.Plan(v) {
		o := &operator{partition: x.Partition, cause: x.Cause, reason: x.Reason, planned: true}
		switch x.Kind {
		case placement.AddReplica:
			o.add = x.Node
		case placement.ReplaceReplica:
			o.add, o.remove = x.Node, x.Old
		case placement.RemoveReplica:
			o.remove = x.Node
		case placement.MoveLeader:
			o.moveTo, o.rests = x.Node, x.Work > 0 && x.Cause != placement.ForDrain
			m.moveWork(&x)
		}
		m.startOperator(o)
	}
}

// view is the cluster for the planner.
func (m *Machine) view() *placement.View {
	v := &placement.View{RepairsMax: m.opts.RepairsMax, LeaderMovesMax: m.opts.LeaderMovesMax, DrainMovesMax: m.opts.DrainMovesMax}
	v.Gather, v.LoadMovesMax = !m.opts.Spread && m.opts.LeaderMovesMax > 0, m.opts.LoadMovesMax
	loads := m.partitionLoads()
	replicas, live := m.replicaCounts(), map[kv.NodeID]bool{}
	data := placement.Voters(m.state.cluster.Replicas, m.registered())
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		ns := m.nodeState(n.ID)
		live[n.ID] = m.liveness(n.ID) == kv.NodeLive
		v.Nodes = append(v.Nodes, placement.Node{
			Candidate: placement.Candidate{Node: n.ID, Locality: n.Locality, Replicas: replicas[n.ID], Leaders: len(ns.leads), Bytes: ns.bytes()},
			Liveness:  m.liveness(n.ID), Draining: ns.draining(), Replaced: n.Replaced, Full: ns.full(), Load: m.workOf(n.ID, ns),
		})
		return true
	})
	v.Partitions = make([]placement.Partition, 0, m.state.partitions.Len())
	m.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		if m.state.phase(d) == phaseDropping {
			return true
		}
		p := placement.Partition{Descriptor: d, Want: data}
		if d.Partition == kv.SystemPartition {
			p.Want = m.state.cluster.Voters
		}
		if ps := m.lead.driver.parts[d.Partition]; ps != nil {
			p.Damaged = ps.damaged
			p.Busy = ps.operator != nil || m.lead.now < ps.failure.until && !ps.failure.optional || ps.pendingDescriptor.generation > d.Generation
			if live[ps.leader] {
				p.Leader = ps.leader
			}
			p.Load, p.Unready = m.loadOf(ps, loads[d.Partition]), ps.place.refusedBy(m.lead.now)
		}
		v.Partitions = append(v.Partitions, p)
		return true
	})
	return v
}

// want is how many voters a partition shall have: nodes that will not return do not count,
// dead ones do, so that what is missing is seen.
func (m *Machine) want(d *kv.Descriptor) int {
	if d.Partition == kv.SystemPartition {
		return m.state.cluster.Voters
	}
	return placement.Voters(m.state.cluster.Replicas, m.registered())
}

// registered counts the nodes that were not replaced.
func (m *Machine) registered() int {
	n := 0
	m.state.nodes.Ascend(func(i kv.NodeInfo) bool {
		if !i.Replaced {
			n++
		}
		return true
	})
	return n
}
