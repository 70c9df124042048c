package core

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// survey is a snapshot of the state of all nodes, for building a response that covers every
// partition.
type survey struct {
	env        *leaderEnv
	state      *state
	partitions *partitionTable
	nodes      *nodeTable

	views map[kv.NodeID]*placement.Node
	all   []*placement.Node // sorted by ID
	// alive is indexed by node ID for speed. A status looks up every replica, and timestamp
	// requests wait until it is done.
	alive       []bool
	targets     voterTargets
	spare       map[kv.KeyspaceID]int // the fewest voters that a partition can lose; 0 is the core's key
	spareRelays int                   // the fewest relays that a broken link can lose
	suspended   []ReplicaRef
	repairing   bool
	left        map[kv.NodeID][]blocker
	exposure    *placement.Exposure
}

// blocker summarizes the partitions that, for the same reason, keep a node from being drained or
// decommissioned.
type blocker struct {
	why   string
	first kv.PartitionID
	count int
}

func (m *Machine) survey() *survey {
	s := &survey{
		env:        &m.lead.env,
		state:      m.state,
		partitions: &m.lead.partitions,
		nodes:      &m.lead.nodes,
		views:      map[kv.NodeID]*placement.Node{},
		targets:    m.state.voterTargets(),
		suspended:  m.state.suspended(&m.lead.env.opts),
		spare:      map[kv.KeyspaceID]int{},
		left:       map[kv.NodeID][]blocker{},
	}
	nodes := make([]placement.Node, 0, m.state.nodes.Len())
	m.state.nodes.Ascend(func(info kv.NodeInfo) bool {
		n := m.lead.nodes.view(info)
		s.views[info.ID] = &n
		s.all = append(s.all, &n)
		nodes = append(nodes, n)
		s.alive = append(s.alive, make([]bool, int(info.ID)+1-len(s.alive))...)
		s.alive[info.ID] = n.Liveness == kv.NodeLive
		return true
	})
	s.exposure = placement.NewExposure(nodes, s.targets.data)
	s.repairing = slices.ContainsFunc(m.lead.operators.running, func(o *operator) bool {
		return o.moveTo == 0 && !o.optional()
	})
	return s
}

func (s *survey) live(n kv.NodeID) bool {
	return n < kv.NodeID(len(s.alive)) && s.alive[n]
}

func (s *survey) healthy(ps *partitionState, r kv.Replica) bool {
	return r.Role == kv.RoleVoter && s.live(r.Node) && !slices.Contains(ps.damaged, r.ID)
}

// addBlockers records why a partition still has a replica on a leaving or removed node, or its
// leader on a drained node.
func (s *survey) addBlockers(d *kv.Descriptor, ps *partitionState) {
	for _, r := range d.Replicas {
		var why string
		switch duty := s.state.duties[r.Node]; {
		case duty == kv.DutyLeaving || duty == kv.DutyRemoved:
			why = s.replicaBlocker(d, ps, r.Node)
		case duty == kv.DutyDrained && ps.leader == r.Node && s.live(r.Node):
			why = s.leaderBlocker(d, ps)
		default:
			continue
		}
		if i := slices.IndexFunc(s.left[r.Node], func(l blocker) bool { return l.why == why }); i >= 0 {
			s.left[r.Node][i].count++
		} else {
			s.left[r.Node] = append(s.left[r.Node], blocker{why, d.Partition, 1})
		}
	}
}

func (s *survey) leaderBlocker(d *kv.Descriptor, ps *partitionState) string {
	mayLead := func(r kv.Replica) bool { return s.healthy(ps, r) && !s.views[r.Node].Draining && !s.views[r.Node].Full }
	switch {
	case !slices.ContainsFunc(d.Replicas, mayLead):
		return "no other replica can lead it: the new leader's node must be live, active and have free disk space"
	case ps.operator != nil && ps.operator.moveTo == 0:
		return "its leader will move when the running operator has finished"
	case ps.operator == nil && len(ps.place.refusedBy(s.env.now)) > 0:
		return "another node failed to take over leadership; the move will be retried (see kvcli events for the cause)"
	}
	return "its leader is moving"
}

func (s *survey) replicaBlocker(d *kv.Descriptor, ps *partitionState, n kv.NodeID) string {
	part := &placement.Partition{Descriptor: d, Bytes: ps.size.bytes}
	takes := func(x *placement.Node) bool { return x.Takes(part, placement.ForLeaving) }
	unhealthyVoter := func(r kv.Replica) bool { return r.Role == kv.RoleVoter && !s.healthy(ps, r) }
	lost := s.views[n].Liveness == kv.NodeDead
	switch {
	case s.state.phase(d) == phaseDropping:
		return "its keyspace is being dropped"
	case !s.live(ps.leader):
		return "it has no leader: kvcli status shows whether its other nodes are down or cut off"
	case ps.operator != nil && ps.operator.remove == n:
		return "its replica is moving"
	case len(d.Replicas) <= s.targets.of(d) && !slices.ContainsFunc(s.all, takes):
		if s.targets.isRaised(d) {
			return "no other node can take it: start one, or return every keyspace to three replicas with kvcli keyspace set --replicas 3"
		}
		return "no other node can take it: start one"
	case s.env.now < ps.failure.until:
		return "a step failed and will be retried (see kvcli events for the cause)"
	case lost:
	case !s.live(n):
		return "this node is not responding: kvcli status shows whether it is down or cut off"
	case slices.ContainsFunc(d.Replicas, unhealthyVoter):
		return "one of its replicas is unreachable or damaged, and must recover or be replaced first"
	case s.repairing:
		return "it is waiting for repairs, which have priority"
	}
	return "its move is queued"
}

// blockersOf returns the reasons, one sentence each, why a node is not fully drained or cannot
// leave yet. addBlockers must have been called for all partitions.
func (s *survey) blockersOf(n kv.NodeID) (all []string) {
	for _, l := range s.left[n] {
		if l.count == 1 {
			all = append(all, fmt.Sprintf("partition %d: %s", l.first, l.why))
		} else {
			all = append(all, fmt.Sprintf("partition %d and %d more: %s", l.first, l.count-1, l.why))
		}
	}
	switch duty := s.state.duties[n]; {
	case all != nil:
	case duty == kv.DutyLeaving:
		return []string{"the node is deleting the replicas that have moved, and will then be removed"}
	case duty == kv.DutyDrained && s.live(n) && !s.nodes.node(n).fullyReported():
		return []string{"the core has a new leader, which has not heard yet which partitions the node leads"}
	}
	return all
}
