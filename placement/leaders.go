package placement

import (
	"cmp"
	"fmt"
	"slices"
)

// drain moves leaders off draining and leaving nodes.
func (p *planner) drain() {
	for _, part := range p.parts {
		if p.used.drains >= p.view.DrainMovesMax {
			return
		}
		from := part.leader
		if !from.Draining && !from.Leaving || part.touched {
			continue
		}
		if to := cmp.Or(part.successor(part.readyToLead), part.successor(part.canLead)); to != nil {
			part.lingers = p.mayLinger(part, to)
			if !part.lingers {
				p.drainLeader(part, to)
			}
		}
	}
}

func (p *planner) drainLeader(part *partition, to *Node) {
	p.moveLeader(part, to, ForDrain, fmt.Sprintf("its leader is on node %d, which is draining", part.leader.Node))
}

// mayLinger reports whether a leader stays on its leaving node until its replica is due to move,
// because the successor has no room for its work (rule Z13).
func (p *planner) mayLinger(part *partition, successor *Node) bool {
	return part.leader.Leaving && !part.system() && part.healthy && part.changeable() &&
		!p.tolerates(part.leader, successor, part.Load.LeaderWork) && p.target(part, part.leaving(), ForLeaving) != nil
}

// idlestSuccessor returns the voter with the lowest level that can lead, preferably one that is not
// resting, and in the right region. The partition must have a voter that can lead.
func (part *partition) idlestSuccessor() *Node {
	return slices.MinFunc(part.voters, func(a, b *Node) int {
		return cmp.Or(compareFlags(!part.canLead(a), !part.canLead(b)), compareFlags(a.Resting, b.Resting),
			part.compareStanding(a, b), cmp.Compare(a.level(), b.level()))
	})
}

// balanceLeaders moves the leaders of healthy partitions from the nodes with the most leaders to
// the nodes with the fewest, as long as each move improves the balance. It never moves the core's
// leader, because every write in the cluster would wait for that move.
func (p *planner) balanceLeaders() {
	var sources []*Node
	for i := range p.nodes {
		sources = append(sources, &p.nodes[i])
	}
	for len(sources) > 0 && p.used.leaderMoves < p.view.LeaderMovesMax {
		from := slices.MaxFunc(sources, func(a, b *Node) int { return cmp.Compare(a.Leaders, b.Leaders) })
		if part, to := p.bestMoveFrom(from); part != nil {
			p.moveLeader(part, to, ForBalance, fmt.Sprintf("node %d leads %d partitions, while node %d leads %d",
				from.Node, from.Leaders, to.Node, to.Leaders))
		} else {
			sources = slices.DeleteFunc(sources, func(n *Node) bool { return n == from })
		}
	}
}

// bestMoveFrom returns the best leader to move off a node, and its target. It stops after sampleMax
// partitions if it has found a move by then.
func (p *planner) bestMoveFrom(from *Node) (best *partition, to *Node) {
	seen := 0
	for _, part := range from.leads {
		if part.system() || part.touched || !part.healthy || part.Kept {
			continue
		}
		seen++
		if seen > sampleMax && best != nil {
			break
		}
		next := part.successor(part.mayLead)
		// A difference of one is balanced, because a move would only reverse it. The last term
		// keeps an earlier candidate whose target leads no more partitions than this one.
		if next == nil || from.Leaders-next.Leaders <= max(1, from.Leaders/numberTolerance) ||
			to != nil && next.Leaders >= to.Leaders {
			continue
		}
		if !p.conflictsWithLoad(part, from, next) {
			best, to = part, next
		}
	}
	return best, to
}

// successor returns the voter that leads the fewest partitions among the best placed ones that
// satisfy fit, or nil if there is none.
func (part *partition) successor(fit func(*Node) bool) *Node {
	var next *Node
	for _, n := range part.voters {
		if fit(n) && (next == nil || cmp.Or(part.compareStanding(n, next), fewerLeaders(n, next)) < 0) {
			next = n
		}
	}
	return next
}

func fewerLeaders(a, b *Node) int {
	return cmp.Or(cmp.Compare(a.Leaders, b.Leaders), cmp.Compare(a.Node, b.Node))
}

// mayLead reports whether a step for balance or load may move the partition's leader to a voter. An election
// waits for the voter's disk, so a move to a slow one would interrupt the partition for seconds.
func (part *partition) mayLead(n *Node) bool {
	return part.readyToLead(n) && !n.Slow && !slices.Contains(part.unsuited, n)
}

// readyToLead reports whether a voter is able to take over the partition's leadership and has not
// asked to be spared leaderships.
func (part *partition) readyToLead(n *Node) bool { return part.canLead(n) && !n.Resting }

// canLead reports whether a voter is able to take over the partition's leadership.
func (part *partition) canLead(n *Node) bool {
	return n != part.leader && n.eligible() && !n.Full && !slices.Contains(part.Unready, n.Node)
}

// moveLeader plans a leader move, and transfers the estimated load between the two nodes.
func (p *planner) moveLeader(part *partition, to *Node, cause Cause, why string) {
	from, work := part.leader, p.work(part)
	from.Load.CPU -= work
	to.Load.CPU += work
	to.Load.Coming += work
	from.requests -= part.Load.Requests
	to.requests += part.Load.Requests
	crosses := cause == ForRegion || cause != ForDrain && from.apart(to)
	p.emit(part, Operator{
		Kind: MoveLeader, Cause: cause, Node: to.Node, Old: from.Node, Work: work, Crosses: crosses, Reason: why,
	})
}
