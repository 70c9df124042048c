package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// drain moves leaders away from nodes that are about to stop.
func (p *planner) drain() {
	for _, part := range p.parts {
		if p.drains >= p.view.DrainMovesMax {
			return
		}
		from := p.node(part.Leader)
		if from == nil || !from.Draining || p.touched[part.Descriptor.Partition] {
			continue
		}
		if to := p.successor(part); to != nil {
			p.moveLeader(part, from, to, Operator{Cause: ForDrain, Reason: fmt.Sprintf("node %d, which leads it, is draining", from.Node)})
		}
	}
}

// balanceLeaders moves leaders of healthy partitions from the node with the most to those
// with the fewest, as long as that makes two nodes more equal. The core's own leader stays:
// every write of the cluster waits while it moves.
func (p *planner) balanceLeaders() {
	for len(p.nodes) > 1 && p.moves < p.view.LeaderMovesMax {
		part, to := p.bestMove()
		if part == nil {
			return
		}
		from := p.node(part.Leader)
		p.moveLeader(part, from, to, Operator{Cause: ForBalance, Reason: fmt.Sprintf("node %d leads %d partitions, node %d %d", from.Node, from.Leaders, to.Node, to.Leaders)})
	}
}

// bestMove is the move between the two nodes that differ most; nil if none differ by two.
func (p *planner) bestMove() (*Partition, *Node) {
	givers := make([]*Node, 0, len(p.nodes))
	for i := range p.nodes {
		givers = append(givers, &p.nodes[i])
	}
	slices.SortStableFunc(givers, func(a, b *Node) int { return cmp.Compare(b.Leaders, a.Leaders) })
	least := slices.MinFunc(givers, func(a, b *Node) int { return cmp.Compare(a.Leaders, b.Leaders) })
	for _, from := range givers {
		if from.Leaders-least.Leaders < leadersDifferMin {
			return nil, nil
		}
		if part, to := p.bestMoveFrom(from); part != nil {
			return part, to
		}
	}
	return nil, nil
}

// leadersDifferMin is the smallest difference at which moving a leader helps.
const leadersDifferMin = 2

func (p *planner) bestMoveFrom(from *Node) (best *Partition, to *Node) {
	for _, part := range p.parts {
		d := part.Descriptor
		if part.Leader != from.Node || d.Partition == kv.SystemPartition || p.touched[d.Partition] {
			continue
		}
		next := p.successor(part)
		if next == nil || from.Leaders-next.Leaders < leadersDifferMin || to != nil && next.Leaders >= to.Leaders {
			continue
		}
		if p.healthy(part) && !p.undoes(part, from, next) {
			best, to = part, next
		}
	}
	return best, to
}

// successor is the node of the voter that should lead instead, nil if none can: the one that leads
// the fewest.
func (p *planner) successor(part *Partition) *Node {
	var next *Node
	for _, r := range part.Descriptor.Replicas {
		n := p.node(r.Node)
		if !p.mayLead(part, r) {
			continue
		}
		if next == nil || n.Leaders < next.Leaders || n.Leaders == next.Leaders && n.Node < next.Node {
			next = n
		}
	}
	return next
}

// mayLead reports whether a replica could lead its partition instead of the one that does.
func (p *planner) mayLead(part *Partition, r kv.Replica) bool {
	if r.Role != kv.RoleVoter || r.Node == part.Leader || p.isLost(part, r) || slices.Contains(part.Unready, r.Node) {
		return false
	}
	n := p.node(r.Node)
	return n.eligible() && !n.Full
}

// moveLeader completes an operator that moves a leader. The work goes along with it.
func (p *planner) moveLeader(part *Partition, from, to *Node, o Operator) {
	o.Kind, o.Partition, o.Node, o.Old, o.Work = MoveLeader, part.Descriptor.Partition, to.Node, from.Node, p.work(part)
	from.Leaders--
	from.Load.CPU -= o.Work
	to.Load.CPU += o.Work
	to.Load.Coming += o.Work
	from.requests -= part.Load.Requests
	to.requests += part.Load.Requests
	p.emit(o)
}
