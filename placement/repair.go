package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// lost reports whether replica r, on node n, is damaged or will not come back.
func (part *partition) lost(r kv.Replica, n *Node) bool {
	return n == nil || n.lost() || slices.Contains(part.Damaged, r.ID)
}

// members returns the number of voters, including lost ones.
func (part *partition) members() int { return len(part.Descriptor.Replicas) - part.learners }

func (p *planner) lostVoters(part *partition) (lost []kv.Replica) {
	for _, r := range part.Descriptor.Replicas {
		if r.Role == kv.RoleVoter && part.lost(r, p.node(r.Node)) {
			lost = append(lost, r)
		}
	}
	return lost
}

// repair plans steps for unhealthy partitions, starting with those that are closest to losing their
// quorum.
func (p *planner) repair() {
	var unhealthy []*partition
	for _, part := range p.parts {
		if !part.healthy {
			unhealthy = append(unhealthy, part)
		}
	}
	slices.SortFunc(unhealthy, func(a, b *partition) int {
		// The difference is 1 for a partition that has a bare majority left.
		return cmp.Or(cmp.Compare(a.liveVoters-a.members()/2, b.liveVoters-b.members()/2), cmp.Compare(a.id, b.id))
	})
	waiting := 0
	for _, part := range unhealthy {
		if p.used.repairs >= p.view.RepairsMax || waiting >= triesMax {
			return
		}
		switch o, ok := p.repairStep(part); {
		case !ok || o.Cause == ForSurplus && p.used.surplus >= p.view.RepairsMax:
		case o.Kind != RemoveReplica && p.saturated(p.node(o.Node), ForRepair):
			waiting++
		default:
			p.emit(part, o)
		}
	}
}

// repairStep returns the next repair step for a partition. Voters on suspected nodes count as
// present, because they may come back.
func (p *planner) repairStep(part *partition) (Operator, bool) {
	switch present := len(part.voters); {
	case part.learners > 0:
		return p.learnerStep(part)
	case present < part.Want:
		if to := p.target(part, nil, ForRepair); to != nil {
			return p.add(part, to.Node, fmt.Sprintf("it has %d of %d voters", present, part.Want)), true
		}
		return p.makeRoom(part)
	case present < part.members():
		r := p.lostVoters(part)[0]
		return remove(r.Node, ForRepair, p.whyLost(part, r)), true
	// Shrink only while every voter is live. With a suspected voter, removing a live one could cost
	// the quorum.
	case present > part.Want && part.liveVoters == present:
		return p.shrinkStep(part)
	}
	return Operator{}, false
}

// learnerStep completes or rolls back the change that an earlier operator began by adding a
// learner.
func (p *planner) learnerStep(part *partition) (Operator, bool) {
	present := len(part.voters)
	for _, r := range part.Descriptor.Replicas {
		switch n := p.node(r.Node); {
		case r.Role != kv.RoleLearner:
		case part.lost(r, n) && present < part.Want:
			return remove(r.Node, ForRepair, p.whyLost(part, r)), true
		case part.Paused && part.Pinned && present >= part.Want: // keep a learner that an administrator added
		case part.lost(r, n):
			return remove(r.Node, ForSurplus, p.whyLost(part, r)), true
		// A learner on a suspected node is left alone until that node returns or counts as lost.
		case n.Liveness != kv.NodeLive:
		case present < part.Want && p.hasBetterTarget(part, n):
			return remove(r.Node, ForRepair, fmt.Sprintf("replica %d has failed to catch up, and another node is available", r.ID)), true
		case present < part.Want:
			return p.add(part, r.Node, fmt.Sprintf("replica %d is still a learner, and only %d of %d voters are present", r.ID, present, part.Want)), true
		case part.leaving() != nil && part.liveVoters == part.members() && part.changeable() && n.eligible() && !n.Full:
			return evacuation(part.leaving(), r.Node), true
		default:
			return remove(r.Node, ForSurplus,
				fmt.Sprintf("replica %d is a learner that is no longer needed", r.ID)), true
		}
	}
	return Operator{}, false
}

// hasBetterTarget reports whether a new replica has failed on node n, and another node has yet to
// be tried (Z14).
func (p *planner) hasBetterTarget(part *partition, n *Node) bool {
	if !slices.Contains(part.Failed, n.Node) {
		return false
	}
	to := p.target(part, nil, ForRepair)
	return to != nil && !slices.Contains(part.Failed, to.Node)
}

// add returns an operator that adds a voter on node n. If the partition has a lost voter, the same
// change removes it. Keeping the lost voter next to the new one would increase the number of
// healthy voters needed for a quorum.
func (p *planner) add(part *partition, n kv.NodeID, why string) Operator {
	if lost := p.lostVoters(part); len(lost) > 0 {
		return Operator{Kind: ReplaceReplica, Node: n, Old: lost[0].Node, Reason: p.whyLost(part, lost[0])}
	}
	return Operator{Kind: AddReplica, Node: n, Reason: why}
}

// makeRoom removes a damaged replica from a live node, so that a new replica can be created there.
// That is the only possible repair when no other node is available. The remaining voters must
// include a live quorum.
func (p *planner) makeRoom(part *partition) (Operator, bool) {
	left := part.members() - 1
	if left < 1 || part.liveVoters < left/2+1 {
		return Operator{}, false
	}
	for _, r := range p.lostVoters(part) {
		if n := p.node(r.Node); n != nil && n.eligible() {
			return remove(r.Node, ForRepair, p.whyLost(part, r)+", and no other node is available, so it is re-created on the same node"), true
		}
	}
	return Operator{}, false
}

// shrinkStep removes a surplus healthy voter. It prefers a voter on a leaving node, and otherwise
// the voter that adds least to the spread over failure domains. It never removes the leader's
// replica; a leader on a leaving node transfers leadership first.
func (p *planner) shrinkStep(part *partition) (Operator, bool) {
	worst := slices.MaxFunc(part.voters, func(a, b *Node) int {
		return cmp.Or(
			compareFlags(a.Leaving, b.Leaving),
			compareFlags(a != part.leader, b != part.leader),
			cmp.Compare(part.crowding(a, a), part.crowding(b, b)),
			compareFlags(a.Draining, b.Draining),
			cmp.Compare(p.weight(a), p.weight(b)),
		)
	})
	return remove(worst.Node, ForSurplus, fmt.Sprintf("it has %d voters, but needs only %d",
		part.members(), part.Want)), worst != part.leader && !part.Paused
}

func (p *planner) whyLost(part *partition, r kv.Replica) string {
	n := p.node(r.Node)
	switch {
	case n == nil:
		return fmt.Sprintf("replica %d is on node %d, which is not registered", r.ID, r.Node)
	case n.Replaced && n.Leaving:
		return fmt.Sprintf("replica %d is on node %d, which was declared lost", r.ID, r.Node)
	case n.Replaced:
		return fmt.Sprintf("replica %d is on node %d, which restarted with an empty data directory", r.ID, r.Node)
	case n.Hung && n.Liveness != kv.NodeDead:
		return fmt.Sprintf("replica %d is on node %d, whose disk is stalled", r.ID, r.Node)
	case slices.Contains(part.Damaged, r.ID):
		return fmt.Sprintf("replica %d on node %d is damaged", r.ID, r.Node)
	}
	return fmt.Sprintf("replica %d is on node %d, which is dead", r.ID, r.Node)
}

func remove(n kv.NodeID, cause Cause, why string) Operator {
	return Operator{Kind: RemoveReplica, Cause: cause, Node: n, Reason: why}
}
