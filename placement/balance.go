package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// The balancer evens out two quantities per node: the number of replicas, and their bytes in units
// of the mean partition size. Every move lowers the sum of the squares of both quantities over all
// nodes by a margin. So balancing terminates, the two goals cannot undo each other, and a replica
// moves back only if sizes have changed by more than the margin. Work takes precedence over both
// quantities (see tolerates).

const (
	// fixedOne is the fixed-point value of one replica, or of the bytes of a partition of mean
	// size.
	fixedOne = 256
	// meanBytesMin is the lower limit for the mean partition size, so that the bytes of nearly
	// empty partitions do not affect balancing.
	meanBytesMin = 1 << 20
	// Two nodes count as balanced unless they differ by more than 1/20 of the replicas or leaders,
	// or by more than 1/10 of the bytes.
	numberTolerance, bytesTolerance = 20, 10
	// settledTolerance multiplies these between overloaded nodes once the cluster has settled.
	settledTolerance = 3
	// sampleMax is the number of a node's replicas or leaders that are considered for one move. The
	// next plan considers different ones.
	sampleMax = 64
	// pairsMax limits the number of node pairs that are examined. It bounds the planning time when
	// many nodes are unbalanced and failure domains prevent moves between them.
	pairsMax = 4096
)

func (p *planner) scaled(bytes int64) int64 { return bytes / (p.meanBytes / fixedOne) }

func (p *planner) weight(n *Node) int64 { return int64(n.Replicas)*fixedOne + p.scaled(n.Bytes) }

// balanceReplicas moves replicas from the heaviest nodes to the lightest.
func (p *planner) balanceReplicas() {
	var sources, targets []*Node
	var sum int64
	for i := range p.nodes {
		if n := &p.nodes[i]; n.eligible() {
			sources, sum = append(sources, n), sum+p.weight(n)
			if !n.Unsteady && !n.Full {
				targets = append(targets, n)
				n.refused = map[*Node]bool{}
			}
		}
	}
	lighter := func(a, b *Node) int {
		return cmp.Or(cmp.Compare(p.weight(a), p.weight(b)), cmp.Compare(a.Node, b.Node))
	}
	filling := false // a lighter node needs more replicas but is at its limit of transfers
	for pairs := max(pairsMax/max(len(targets), 1), 2); len(targets) > 0 && p.mayBalance(); {
		to := slices.MinFunc(targets, lighter)
		if filling && (p.weight(to)+fixedOne)*int64(len(sources)) > sum {
			return // this node would exceed the mean and have to pass the replica on later
		}
		slices.SortFunc(sources, lighter)
		part, from := p.bestSource(sources, to, pairs)
		if part == nil || p.saturated(to, ForBalance) {
			filling = filling || part != nil
			targets = slices.DeleteFunc(targets, func(n *Node) bool { return n == to })
			continue
		}
		p.moveReplica(part, from, to, fmt.Sprintf("node %d holds %d replicas with %s, while node %d holds %d with %s",
			from.Node, from.Replicas, bytesString(from.Bytes), to.Node, to.Replicas, bytesString(to.Bytes)))
	}
}

// bestSource returns a replica to move to the given node, from the heaviest node that has a
// suitable one. Nodes in other failure domains often have none, so their number is limited to about
// the pairs argument: the heaviest ones, and a subset of the rest that rotates with each plan.
func (p *planner) bestSource(lightestFirst []*Node, to *Node, pairs int) (*partition, *Node) {
	asked, stride := 0, 1+2*len(lightestFirst)/pairs
	for i, from := range slices.Backward(lightestFirst) {
		if p.even(from, to) {
			continue
		}
		if !sameDomain(from, to) && asked >= pairs/2 && (i+p.view.Round)%stride != 0 {
			continue
		}
		asked++
		if to.refused[from] {
			continue
		}
		if part := p.bestReplica(from, to); part != nil {
			return part, from
		}
		// Remember the failure for the rest of this plan, which would otherwise repeat the search
		// after every move.
		to.refused[from] = true
	}
	return nil, nil
}

// even reports whether two nodes' replicas and bytes are close enough.
func (p *planner) even(from, to *Node) bool {
	times := 1
	if p.view.Settled && from.Load.Lasting && to.Load.Lasting {
		times = settledTolerance
	}
	return from.Replicas-to.Replicas <= times*max(1, from.Replicas/numberTolerance) &&
		from.Bytes-to.Bytes <= int64(times)*from.Bytes/bytesTolerance
}

// bestReplica returns the replica whose move balances two nodes most, relative to its size, or nil
// if no move clearly helps. Leader replicas are the last choice, because the leader may be on its
// node for a reason, and requests wait while it moves.
func (p *planner) bestReplica(from, to *Node) (best *partition) {
	number, bytes := int64(from.Replicas-to.Replicas)*fixedOne, p.scaled(from.Bytes-to.Bytes)
	most := 0.0
	for part := range window(from.holds, p.view.Round+from.outgoing+int(to.Node), sampleMax) {
		size := p.scaled(part.Bytes)
		// If two nodes differ by d, moving s between them lowers the sum of their squares by 2(sd -
		// s*s). gain adds this up for the count, where s is one replica, and for the bytes. A move
		// must gain at least half of step, which is the margin. An empty partition thus moves only
		// if the counts differ by two or more.
		step := fixedOne*fixedOne + size*size
		gain := fixedOne*number + size*bytes - step // half of what the move lowers the nodes' squared loads by
		if 2*gain < step || !part.keepsSpread(from, to) || !part.changeable() || part.Pinned ||
			!to.Takes(part.Partition, ForBalance) || !p.toleratesReplica(part, from, to) {
			continue
		}
		if !part.keepsPreferred(from, to) || part.Kept && from == part.leader {
			continue
		}
		// The root of step is the size of the move, so a large partition does not win merely by
		// being large.
		score := float64(gain) / math.Sqrt(float64(step))
		if best == nil ||
			cmp.Or(cmp.Compare(best.disturbance(from), part.disturbance(from)), cmp.Compare(score, most)) > 0 {
			best, most = part, score
		}
	}
	return best
}

// disturbance ranks the impact on clients of moving the replica on a node. A higher value means
// more impact.
func (part *partition) disturbance(from *Node) int {
	switch {
	case part.leader != from:
		return 0
	case part.Load.Requests == 0 && !part.Load.Drew && !part.Load.Rests:
		return 1
	}
	return 2
}

func bytesString(n int64) string {
	units, x := "KMGTPE", float64(n)/1024
	for ; x >= 1024; x /= 1024 {
		units = units[1:]
	}
	return fmt.Sprintf("%.1f %ciB", x, units[0])
}
