package placement

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// A node carries a number of replicas, and bytes, which are counted in partitions of the mean size. Every move for balance
// lowers the sum of the squares of both over all nodes, by a margin. So moves come to an end, number and bytes cannot undo
// each other, and no replica goes back unless sizes have changed by more than the margin.

const (
	// one is a replica, or the bytes of a mean partition, in fixed point.
	fixedOne = 256
	// meanBytesMin keeps the bytes of nearly empty partitions from counting.
	meanBytesMin = 1 << 20
	// Two nodes are even unless one lacks a 20th of the other's replicas or leaders, or a 10th of its bytes.
	numberTolerance, bytesTolerance = 20, 10
	// sampleMax is how many replicas or leaders of a node are considered for one move. The next plan looks at others.
	sampleMax = 64
	// pairsMax bounds the time of a plan where many nodes are uneven and failure domains keep them so.
	pairsMax = 4096
)

func (p *planner) scaled(bytes int64) int64 { return bytes / (p.meanBytes / fixedOne) }

func (p *planner) weight(n *Node) int64 { return int64(n.Replicas)*fixedOne + p.scaled(n.Bytes) }

// balanceReplicas fills the lightest nodes from the heaviest ones.
func (p *planner) balanceReplicas() {
	var sources, targets []*Node
	var sum int64
	for i := range p.nodes {
		if n := &p.nodes[i]; n.eligible() {
			sources, sum = append(sources, n), sum+p.weight(n)
			if !n.Unsteady && !n.Full {
				targets, n.refused = append(targets, n), map[*Node]bool{}
			}
		}
	}
	lighter := func(a, b *Node) int {
		return cmp.Or(cmp.Compare(p.weight(a), p.weight(b)), cmp.Compare(a.Node, b.Node))
	}
	filling := false // a lighter node has more to get than it can take now
	for pairs := max(pairsMax/max(len(targets), 1), 2); len(targets) > 0 && p.mayMove(); {
		to := slices.MinFunc(targets, lighter)
		if filling && (p.weight(to)+fixedOne)*int64(len(sources)) > sum {
			return // what this node got now it would have to pass on
		}
		slices.SortFunc(sources, lighter)
		part, from := p.bestSource(sources, to, pairs)
		if part == nil || p.saturated(to, ForBalance) {
			filling = filling || part != nil
			targets = slices.DeleteFunc(targets, func(n *Node) bool { return n == to })
			continue
		}
		p.moveReplica(part, from, to, fmt.Sprintf("node %d holds %d replicas with %s, node %d holds %d with %s",
			from.Node, from.Replicas, bytesString(from.Bytes), to.Node, to.Replicas, bytesString(to.Bytes)))
	}
}

// bestGiver is the heaviest node that has a replica for another one, and that replica. Of the nodes in other failure domains,
// which often have none, it asks about as many as pairs: the heaviest ones, and others in turn.
func (p *planner) bestSource(lightestFirst []*Node, to *Node, pairs int) (*partition, *Node) {
	asked, stride := 0, 1+2*len(lightestFirst)/pairs
	for i, from := range slices.Backward(lightestFirst) {
		if from.Replicas-to.Replicas <= max(1, from.Replicas/numberTolerance) && from.Bytes-to.Bytes <= from.Bytes/bytesTolerance {
			continue
		}
		if !sameDomain(from, to) && asked >= pairs/2 && (i+p.view.Round)%stride != 0 {
			continue
		}
		if asked++; to.refused[from] {
			continue
		}
		if part := p.bestReplica(from, to); part != nil {
			return part, from
		}
		to.refused[from] = true
	}
	return nil, nil
}

// bestReplica is the replica whose move evens two nodes out most for its size; nil if none helps clearly. That of a leader goes last:
// the leader may be there for a reason, and requests wait while it moves.
func (p *planner) bestReplica(from, to *Node) (best *partition) {
	number, bytes := int64(from.Replicas-to.Replicas)*fixedOne, p.scaled(from.Bytes-to.Bytes)
	most := 0.0
	for part := range window(from.holds, p.view.Round+from.outgoing+int(to.Node), sampleMax) {
		size := p.scaled(part.Bytes)
		step := fixedOne*fixedOne + size*size
		gain := fixedOne*number + size*bytes - step // half of what the sum of squares loses
		if 2*gain < step || !part.keepsSpread(from, to) || !part.changeable() || part.Pinned || !to.Takes(part.Partition, ForBalance) {
			continue
		}
		score := float64(gain) / math.Sqrt(float64(step))
		if best == nil || cmp.Or(cmp.Compare(best.disturbance(from), part.disturbance(from)), cmp.Compare(score, most)) > 0 {
			best, most = part, score
		}
	}
	return best
}

// disturbance ranks how much clients notice if a node's replica moves.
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
