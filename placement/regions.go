package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file decides in which regions leaders belong: in the preferred one (prefer.go), and otherwise
// near a majority (distance.go). All other steps choose among the voters that remain.

// clientGain is the percentage by which clients must wait less on a distant voter for their leader
// to move there. It stays there as long as they wait less at all.
const clientGain = 10

// rankVoters finds the voters of each partition to which no optional step may move its leader.
func (p *planner) rankVoters() {
	regional := spansRegions(p.nodes)
	if !regional && p.view.Prefer == nil {
		return
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		n.preference = p.view.Prefer.Of(n.Locality)
		n.region = namedRegion(n.Candidate)
	}
	p.ranked = true
	if regional {
		for _, part := range p.parts {
			part.measure()
		}
	}
	for _, part := range p.parts {
		for _, n := range part.voters {
			if n != part.leader && !p.suits(part, n) {
				part.unsuited = append(part.unsuited, n)
			}
		}
	}
}

// suits reports whether an optional step may move the leader to a voter. Only returnLeaders moves a
// leader to a more preferred one.
func (p *planner) suits(part *partition, n *Node) bool {
	switch from := part.leader; {
	case n.preference != from.preference:
		return false
	case part.distance(n) == unmeasured && part.distance(from) != unmeasured:
		return false
	case n.SteadyFor < part.HoldDown && n.apart(from):
		return false
	}
	// otherwise the share of writes is a guess, which may only keep a leader
	measured := part.Load.TimestampRequests > 0
	return !slices.ContainsFunc(part.voters, func(o *Node) bool {
		return part.isNearer(o, n) && (!measured || !p.waitsLess(part, n, o, clientGain))
	})
}

// isNearer reports whether o leads or is ready to, and is as preferred as n but nearer to a majority.
func (part *partition) isNearer(o, n *Node) bool {
	return o.preference == n.preference && part.farther(n, o, enterMargin) &&
		(o == part.leader && o.eligible() || part.readyToLead(o))
}

// outranks reports whether the partition's leader belongs on n rather than where it is.
func (p *planner) outranks(part *partition, n *Node) bool {
	from := part.leader
	if n.preference != from.preference {
		return n.preference > from.preference
	}
	return part.farther(from, n, leaveMargin) && !p.waitsLess(part, from, n, 0)
}

// compareStanding orders two voters by preference, and then by whether a nearer voter could lead.
func (part *partition) compareStanding(a, b *Node) int {
	distant := func(n *Node) bool {
		return part.distances != nil &&
			slices.ContainsFunc(part.voters, func(o *Node) bool { return part.isNearer(o, n) })
	}
	return cmp.Or(cmp.Compare(b.preference, a.preference), compareFlags(distant(a), distant(b)))
}

// returnLeaders moves the leaders that another voter outranks, starting with the core's.
func (p *planner) returnLeaders() {
	for _, part := range p.parts {
		if !p.ranked || p.used.returns >= p.view.ReturnsMax {
			return
		}
		if part.touched || part.lingers || part.Load.Rests {
			continue
		}
		if to := p.returnTarget(part); to != nil {
			p.moveLeader(part, to, ForRegion, part.returnReason(to))
		}
	}
}

// returnTarget returns the best steady voter that outranks the leader, or nil if there is none.
func (p *planner) returnTarget(part *partition) (best *Node) {
	for _, n := range part.voters {
		if !part.readyToLead(n) || n.Unsteady || n.SteadyFor < part.HoldDown || !p.outranks(part, n) {
			continue
		}
		if best == nil ||
			cmp.Or(part.compareStanding(n, best), part.compareTimestamps(n, best), fewerLeaders(n, best)) < 0 {
			best = n
		}
	}
	return best
}

// compareTimestamps orders two voters so that the core's leader and the busy leaders meet.
func (part *partition) compareTimestamps(a, b *Node) int {
	if part.system() {
		return cmp.Compare(b.requests, a.requests)
	}
	return compareFlags(part.Load.Drew && a.farFromOracle(), part.Load.Drew && b.farFromOracle())
}

func (part *partition) returnReason(to *Node) string {
	if to.preference > part.leader.preference {
		return fmt.Sprintf("--prefer-leaders ranks node %d above node %d", to.Node, part.leader.Node)
	}
	return part.describeDistances(to)
}

func (part *partition) describeDistances(to *Node) string {
	const precision = time.Millisecond / 10
	return fmt.Sprintf("node %d reaches a majority in %v, and node %d in %v",
		part.leader.Node, part.distance(part.leader).Round(precision), to.Node, part.distance(to).Round(precision))
}

// betterLeader returns the best live voter that outranks the leader, even if it cannot take over now.
func (p *planner) betterLeader(part *partition) (best *Node) {
	for _, n := range part.voters {
		if n.Liveness == kv.NodeLive && p.outranks(part, n) && (best == nil || part.compareStanding(n, best) < 0) {
			best = n
		}
	}
	return best
}
