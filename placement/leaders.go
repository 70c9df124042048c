package placement

import (
	"cmp"
	"fmt"
	"slices"
)

// drain moves leaders away from nodes that are to lead nothing.
func (p *planner) drain() {
	for _, part := range p.parts {
		if p.used.drains >= p.view.DrainMovesMax {
			return
		}
		from := part.leader
		if !from.Draining && !from.Leaving || part.touched {
			continue
		}
		if to := cmp.Or(part.successor(part.mayLead), part.successor(part.canLead)); to != nil {
			p.moveLeader(part, to, ForDrain, fmt.Sprintf("node %d, which leads it, is draining", from.Node))
		}
	}
}

// balanceLeaders moves leaders of healthy partitions from the node with the most to those
// with the fewest, as long as that makes two nodes more equal. The core's own leader stays:
// every write of the cluster waits while it moves.
func (p *planner) balanceLeaders() {
	var sources []*Node
	for i := range p.nodes {
		sources = append(sources, &p.nodes[i])
	}
	for len(sources) > 0 && p.used.leaderMoves < p.view.LeaderMovesMax {
		from := slices.MaxFunc(sources, func(a, b *Node) int { return cmp.Compare(a.Leaders, b.Leaders) })
		if part, to := p.bestMoveFrom(from); part != nil {
			p.moveLeader(part, to, ForBalance, fmt.Sprintf("node %d leads %d partitions, node %d %d", from.Node, from.Leaders, to.Node, to.Leaders))
		} else {
			sources = slices.DeleteFunc(sources, func(n *Node) bool { return n == from })
		}
	}
}

// bestMoveFrom looks beyond a sample only while it has found nothing.
func (p *planner) bestMoveFrom(from *Node) (best *partition, to *Node) {
	seen := 0
	for _, part := range from.leads {
		if part.system() || part.touched || !part.healthy {
			continue
		}
		if seen++; seen > sampleMax && best != nil {
			break
		}
		next := part.successor(part.mayLead)
		if next == nil || from.Leaders-next.Leaders <= max(1, from.Leaders/numberTolerance) || to != nil && next.Leaders >= to.Leaders {
			continue
		}
		if !p.conflictsWithLoad(part, from, next) {
			best, to = part, next
		}
	}
	return best, to
}

// successor is the node of the voter that should lead instead, nil if none can: the one that leads
// the fewest.
func (part *partition) successor(fit func(*Node) bool) *Node {
	var next *Node
	for _, n := range part.voters {
		if fit(n) && (next == nil || n.Leaders < next.Leaders || n.Leaders == next.Leaders && n.Node < next.Node) {
			next = n
		}
	}
	return next
}

// mayLead reports whether a voter is a good choice to lead the partition instead of its leader.
func (part *partition) mayLead(n *Node) bool { return part.canLead(n) && !n.Resting }

// canLead reports whether a voter could lead the partition instead of its leader.
func (part *partition) canLead(n *Node) bool {
	return n != part.leader && n.eligible() && !n.Full && !slices.Contains(part.Unready, n.Node)
}

// moveLeader moves a leader. The work goes along with it.
func (p *planner) moveLeader(part *partition, to *Node, cause Cause, why string) {
	from, work := part.leader, p.work(part)
	from.Load.CPU -= work
	to.Load.CPU += work
	to.Load.Coming += work
	from.requests -= part.Load.Requests
	to.requests += part.Load.Requests
	p.emit(part, Operator{Kind: MoveLeader, Cause: cause, Node: to.Node, Old: from.Node, Work: work, Reason: why})
}
