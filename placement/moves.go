package placement

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// triesMax limits the number of partitions for which one pass of a plan searches unsuccessfully for
// a target node. The next plan examines different partitions.
const triesMax = 1024

// evacuate moves replicas off leaving nodes. If the leader is on a leaving node and another voter
// can lead, evacuate waits for drain to move the leader first, unless the leader lingers.
func (p *planner) evacuate() {
	var all []*partition
	for _, part := range p.parts {
		if part.leaving() != nil && part.healthy && part.changeable() &&
			(!part.leader.Leaving || part.lingers || part.successor(part.canLead) == nil) {
			all = append(all, part)
		}
	}
	// The most written partitions move last, so that the leaving nodes do that work during the other
	// copies (rule Z13).
	leastWork := func(a, b *partition) int { return cmp.Compare(a.Load.ReplicaWork, b.Load.ReplicaWork) }
	for _, part := range slices.SortedStableFunc(window(all, p.view.Round, p.view.RepairsMax+triesMax), leastWork) {
		if p.used.evacuations >= p.view.RepairsMax {
			return
		}
		from := part.leaving()
		switch to := p.target(part, from, ForLeaving); {
		case to == nil || !p.mayEvacuateTo(to):
		case !part.lingers || from != part.leader:
			p.emit(part, evacuation(from, to.Node))
		case p.used.drains < p.view.DrainMovesMax:
			p.drainLeader(part, part.idlestSuccessor())
			// The copy follows in the next plan, so other leaders and balancing keep waiting.
			to.incoming++
			p.used.evacuations++
		}
	}
}

func evacuation(from *Node, to kv.NodeID) Operator {
	return Operator{
		Kind: ReplaceReplica, Cause: ForLeaving, Old: from.Node, Node: to,
		Reason: fmt.Sprintf("node %d is leaving", from.Node),
	}
}

// leaving returns a leaving node that holds a voter of the partition, or nil if there is none. The
// leader's node comes last, because its replica can move only once another voter has taken over.
func (part *partition) leaving() (found *Node) {
	for _, n := range part.voters {
		if n.Leaving && (found == nil || found == part.leader) {
			found = n
		}
	}
	return found
}

// mayMove reports whether the limit allows another replica move for balance.
func (p *planner) mayMove() bool { return p.used.replicaMoves < p.view.ReplicaMovesMax }

func (p *planner) moveReplica(part *partition, from, to *Node, why string) {
	p.emit(part, Operator{Kind: ReplaceReplica, Cause: ForBalance, Old: from.Node, Node: to.Node, Reason: why})
}

// freeDisks moves replicas off nearly full disks, provided that the move does not reduce the spread
// over failure domains. It moves one replica per node at a time, because freed space is reported
// with a delay.
func (p *planner) freeDisks() {
	for i := range p.nodes {
		from := &p.nodes[i]
		if !from.Full && !NearlyFull(from.Disk) || from.outgoing > 0 || !p.mayMove() {
			continue
		}
		largestFirst := func(a, b *partition) int { return cmp.Compare(b.Bytes, a.Bytes) }
		for _, part := range slices.SortedStableFunc(window(from.holds, p.view.Round, sampleMax), largestFirst) {
			if !part.changeable() || part.Bytes == 0 {
				continue
			}
			if to := p.target(part, from, ForBalance); to != nil && !p.saturated(to, ForBalance) &&
				part.keepsSpread(from, to) {
				p.moveReplica(part, from, to,
					fmt.Sprintf("the disk of node %d has only %s free", from.Node, bytesString(from.Disk.Free)))
				break
			}
		}
	}
}

func (part *partition) keepsSpread(from, to *Node) bool {
	return part.crowding(to, from) <= part.crowding(from, from)
}

// spread moves replicas out of failure domains that hold more than their share. It reports whether
// it found such a move, even if the move has to wait for its target.
func (p *planner) spread() (found bool) {
	for part := range window(p.crowded(), p.view.Round, p.view.ReplicaMovesMax+triesMax) {
		if !p.mayMove() {
			break
		}
		// Move the most crowded voter. Among equals, spare the core's leader, for which all writes
		// would wait. Then take from the heaviest node, and prefer a follower.
		from := slices.MaxFunc(part.voters, func(a, b *Node) int {
			return cmp.Or(
				cmp.Compare(part.crowding(a, a), part.crowding(b, b)),
				compareFlags(!part.leadsCore(a), !part.leadsCore(b)),
				cmp.Compare(p.weight(a), p.weight(b)),
				cmp.Compare(part.disturbance(b), part.disturbance(a)),
			)
		})
		to := p.target(part, from, ForBalance)
		if to == nil || part.crowding(to, from) >= part.crowding(from, from) {
			continue
		}
		found = true
		if !p.saturated(to, ForBalance) {
			p.moveReplica(part, from, to, fmt.Sprintf("node %d shares a failure domain with more of the other replicas than node %d does", from.Node, to.Node))
		}
	}
	return found
}

func (part *partition) leadsCore(n *Node) bool { return n == part.leader && part.system() }

// crowded returns the partitions whose voters are less well spread than those of a new partition
// would be.
func (p *planner) crowded() (all []*partition) {
	best := map[int]uint64{} // lowest possible crowding score, by number of voters
	for _, part := range p.parts {
		c := totalCrowding(part.voters)
		if c == 0 || !part.healthy || !part.changeable() || part.Pinned {
			continue
		}
		if _, known := best[part.Want]; !known {
			best[part.Want] = p.leastCrowding(part.Want)
		}
		if c > best[part.Want] {
			all = append(all, part)
		}
	}
	return all
}

func (p *planner) leastCrowding(voters int) uint64 {
	var usable []choice
	for i := range p.nodes {
		if n := &p.nodes[i]; !n.lost() {
			usable = append(usable, choice{n.Candidate, n.position})
		}
	}
	var chosen []*Node
	for _, n := range choose(newChooser(usable, minority(voters)), nil, voters) {
		chosen = append(chosen, p.node(n))
	}
	return totalCrowding(chosen)
}

func totalCrowding(nodes []*Node) (sum uint64) {
	for i, n := range nodes {
		sum += crowding(n, nodes[:i], nil, len(nodes))
	}
	return sum
}
