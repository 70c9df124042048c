package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// NodeLoad is what a node says of its work. The zero value says nothing: such a node neither gets nor gives leaders for
// their load.
type NodeLoad struct {
	Draw       time.Duration // how long a draw takes there: next to nothing on the oracle's node; 0 = not known
	CPU        int           // in use, in thousandths of what the node may use
	Coming     int           // part of CPU: work that came along with leaders a moment ago, by estimation
	Overloaded bool          // it has used too much for a while: it gives leaders away
}

// PartitionLoad is what a partition's leader is asked for.
type PartitionLoad struct {
	Requests, Draws int  // a second
	Drew            bool // timestamps, in the last minutes
	Rests           bool // its leader was moved a moment ago, and stays
	Writers         []WriteShare
}

// WriteShare is the part of a partition's writes that comes from one place.
type WriteShare struct {
	Locality string
	Share    int // in thousandths of all its writes
}

const (
	// drawGain is how much sooner a timestamp must come elsewhere, to be worth a move. It is the round trip between two
	// zones, or more. Within one the way is shorter.
	drawGain = 300 * time.Microsecond
	// drawFar is how long draws take if the oracle is in another region. Leaders gather within its region only: a client
	// that is near the leader would have the long way instead of it.
	drawFar = 5 * time.Millisecond
	// waitsGain is how many round trips between regions a move must spare each request, in thousandths. So a leader stays
	// where it is if two regions write about equally.
	roundTripGainMin = 250
	// Leaders come to a node while it uses less than cpuRoom, and as many as it has cpuFull for. One that is
	// overloaded gives leaders away until it is below cpuFull, or nobody else has clearly less to do.
	cpuRoom, cpuFull = 500, 600
	// cpuGain is how much the busier of two nodes must gain by a move that relieves it. So every such move makes the
	// cluster more even, and none is taken back.
	cpuGain = 50
	// comingMax is how much work comes to a node at once. Clients that are answered sooner ask for more, so a node must see
	// what has become of the last leaders before it gets more of that size.
	comingMax = 150
)

// gather moves leaders to the region in which their clients wait least, and within that of the oracle to where timestamps come
// quickly, those first that draw most. All writes wait for a draw, so one client that writes now and then is worth a move, too.
func (p *planner) gather() {
	var drawing []*partition
	for _, part := range p.parts {
		if part.Load.Draws > 0 && p.movable(part) {
			drawing = append(drawing, part)
		}
	}
	slices.SortFunc(drawing, func(a, b *partition) int {
		return cmp.Or(cmp.Compare(b.Load.Draws, a.Load.Draws), cmp.Compare(a.id, b.id))
	})
	for _, part := range drawing {
		if p.used.loadMoves >= p.view.LoadMovesMax {
			return
		}
		from := part.leader
		to, why := p.nearWriters(part, from), "its clients wait for fewer round trips between regions then"
		if to == nil && !from.farFromOracle() {
			if to = p.closestToOracle(part, from); to != nil {
				why = fmt.Sprintf("it draws %d timestamps a second, which take %v on node %d and %v on node %d",
					part.Load.Draws, from.Load.Draw.Round(10*time.Microsecond), from.Node, to.Load.Draw.Round(10*time.Microsecond), to.Node)
			}
		}
		if to != nil && p.acceptsMoreWork(to, part) {
			p.moveLeader(part, to, ForLoad, why)
		}
	}
}

// relieve takes leaders from overloaded nodes: those that ask for the most work for each
// timestamp lose the least.
func (p *planner) relieve() {
	for i := range p.nodes {
		from := &p.nodes[i]
		if !from.Load.Overloaded || from.farFromOracle() {
			continue
		}
		var leads []*partition
		for _, part := range from.leads {
			if part.Load.Requests > 0 && p.movable(part) {
				leads = append(leads, part)
			}
		}
		slices.SortStableFunc(leads, func(a, b *partition) int {
			return cmp.Compare(b.Load.Requests*(a.Load.Draws+1), a.Load.Requests*(b.Load.Draws+1))
		})
		for _, part := range leads {
			if from.Load.CPU < cpuFull || p.used.loadMoves >= p.view.LoadMovesMax {
				break
			}
			to := p.best(part, func(n *Node) bool { return p.relieves(n, from, part) && !n.farFromOracle() }, func(a, b *Node) int {
				if p.hasSpareCPU(a, part) && p.hasSpareCPU(b, part) && from.closerToOracle(a) != from.closerToOracle(b) {
					return cmp.Compare(a.Load.Draw, b.Load.Draw)
				}
				return cmp.Compare(a.Load.CPU, b.Load.CPU)
			})
			if to != nil {
				p.moveLeader(part, to, ForLoad, fmt.Sprintf("node %d is in use to %d%%, node %d to %d%%", from.Node, from.Load.CPU/10, to.Node, to.Load.CPU/10))
			}
		}
	}
}

// quickest is where the timestamps for a partition come quickest, of the nodes that have room; nil if that would not be worth
// a move from a node.
func (p *planner) closestToOracle(part *partition, from *Node) *Node {
	return p.best(part, func(n *Node) bool { return p.hasSpareCPU(n, part) && n.closerToOracle(from) }, func(a, b *Node) int {
		return cmp.Compare(a.Load.Draw, b.Load.Draw)
	})
}

// nearWriters is where a partition waits for the fewest round trips between regions; nil if a move would not spare much, or it is
// not known where the writers are.
func (p *planner) nearWriters(part *partition, from *Node) *Node {
	writers := p.writers(part)
	if writers == nil {
		return nil
	}
	to := p.best(part, func(n *Node) bool { return p.hasSpareCPU(n, part) }, func(a, b *Node) int {
		return cmp.Or(cmp.Compare(p.roundTrips(part, writers, a), p.roundTrips(part, writers, b)), cmp.Compare(sharedWith(writers, b), sharedWith(writers, a)), cmp.Compare(a.Load.Draw, b.Load.Draw))
	})
	if to == nil || p.roundTrips(part, writers, from)-p.roundTrips(part, writers, to) <= roundTripGainMin*part.Load.Requests {
		return nil
	}
	if !to.farFromOracle() {
		return cmp.Or(p.closestToOracle(part, to), to)
	}
	return to
}

// place is a locality from which clients write.
type place struct {
	tiers   []string
	nearest *Node // has the most tiers in common; nil if none has any
}

func (p *planner) place(locality string) *place {
	if x := p.places[locality]; x != nil {
		return x
	}
	x := &place{tiers: tiers(Candidate{Locality: locality})}
	most := 0
	for i := range p.nodes {
		n := &p.nodes[i]
		if c := sharedTiers(x.tiers, tiers(n.Candidate)); n.Load.Draw != 0 && c > most {
			x.nearest, most = n, c
		}
	}
	p.places[locality] = x
	return x
}

// writer is a place with a node nearby, and its part of a partition's writes.
type writer struct {
	*place
	share int
}

// writers are the places from which a partition is written to; nil if that is not known of most writes, or no node is near.
func (p *planner) writers(part *partition) (all []writer) {
	known := 0
	for _, x := range part.Load.Writers {
		if place := p.place(x.Locality); place.nearest != nil {
			all = append(all, writer{place, x.Share})
			known += x.Share
		}
	}
	if 2*known <= 1000 {
		return nil
	}
	return all
}

// waits counts the round trips between regions for which the requests of a second wait if a node leads the partition, in
// thousandths. All have the way from the client to the leader; those that draw also have that to the oracle, and that to a
// majority. Reads are taken to come from where the writes come from.
func (p *planner) roundTrips(part *partition, writers []writer, leader *Node) int {
	clients, write := 0, 0
	for _, w := range writers {
		if !leader.sameRegion(w.nearest) {
			clients += w.share
		}
	}
	if leader.farFromOracle() {
		write++
	}
	near, voters := 0, 0
	for _, r := range part.Descriptor.Replicas {
		if n := p.node(r.Node); r.Role == kv.RoleVoter {
			if voters++; n != nil && n.sameRegion(leader) {
				near++
			}
		}
	}
	if near <= voters/2 {
		write++
	}
	requests, draws := part.Load.Requests, min(part.Load.Draws, part.Load.Requests)
	if requests == 0 {
		requests, draws = 2, 1 // as many reads as writes, if there are any again
	}
	return requests*clients + 1000*draws*write
}

// sharedWith says how near a node is to the writers: how many first tiers it has in common with them, times their parts.
func sharedWith(writers []writer, n *Node) (sum int) {
	for _, w := range writers {
		sum += w.share * sharedTiers(w.tiers, tiers(n.Candidate))
	}
	return sum
}

func sharedTiers(a, b []string) (count int) {
	for count < min(len(a), len(b)) && a[count] == b[count] {
		count++
	}
	return count
}

// sameRegion reports whether two nodes are in one region: that of the oracle, or one with the same name.
func (n *Node) sameRegion(o *Node) bool {
	return n.farFromOracle() == o.farFromOracle() && (!n.farFromOracle() || n.Node == o.Node || sharedTiers(tiers(n.Candidate), tiers(o.Candidate)) > 0)
}

// far reports whether a node is in another region than the oracle.
func (n *Node) farFromOracle() bool { return n.Load.Draw > drawFar }

// movable reports whether the leader of a partition may go for its load.
func (p *planner) movable(part *partition) bool {
	return !part.system() && !part.touched && !part.Load.Rests && part.leader.Load.Draw != 0
}

// best is the best node, by an order, among those that could lead the partition instead and are wanted.
func (p *planner) best(part *partition, wanted func(*Node) bool, compare func(a, b *Node) int) (best *Node) {
	for _, n := range part.voters {
		if !part.mayLead(n) || n.Load.Draw == 0 || !wanted(n) {
			continue
		}
		if best == nil || cmp.Or(compare(n, best), cmp.Compare(n.Node, best.Node)) < 0 {
			best = n
		}
	}
	return best
}

// quicker reports whether timestamps come so much sooner on a node than on another that it is worth a move.
func (n *Node) closerToOracle(than *Node) bool { return n.Load.Draw+drawGain <= than.Load.Draw }

// gathersAt reports whether leaders come to a node for its timestamps.
func (p *planner) gathersAt(n *Node) bool {
	return n.Load.Draw != 0 && slices.ContainsFunc(p.nodes, func(o Node) bool { return n.closerToOracle(&o) })
}

// hasRoom reports whether a node has CPUs to spare for the work of a partition's leader.
func (p *planner) hasSpareCPU(n *Node, part *partition) bool {
	return n.Load.CPU < cpuRoom && n.Load.CPU+p.work(part) <= cpuFull
}

// relieves reports whether a node still has clearly less to do with a partition's leader than the one that gives it away has
// now. It need not have room: where all nodes are busy, the busiest one is helped nevertheless.
func (p *planner) relieves(n, from *Node, part *partition) bool {
	return n.Load.CPU+p.work(part)+cpuGain <= from.Load.CPU
}

// isReady reports whether a node has seen enough of the work that came last to get that of a partition's leader.
func (p *planner) acceptsMoreWork(n *Node, part *partition) bool {
	return n.Load.Coming == 0 || n.Load.Coming+p.work(part) <= comingMax
}

// work is what the leader of a partition takes of its node, in thousandths: its share of all requests there. That is
// more than will come along with it, since part of the node's work is to follow other leaders.
func (p *planner) work(part *partition) int {
	from := part.leader
	if part.Load.Requests == 0 {
		return 0
	}
	return max(1, from.Load.CPU*part.Load.Requests/max(from.requests, part.Load.Requests))
}

// undoes reports whether a move that evens out numbers goes against what an administrator, or the load, has decided or is
// about to.
func (p *planner) conflictsWithLoad(part *partition, from, to *Node) bool {
	switch {
	case part.Load.Rests:
		return true
	case !p.view.Gather:
		return false
	case part.Load.Drew && p.movesAway(part, from, to):
		return true
	case part.Load.Drew && !to.farFromOracle() && (from.closerToOracle(to) || p.closestToOracle(part, to) != nil):
		return true
	}
	return part.Load.Requests > 0 && (to.Load.CPU+p.work(part) > cpuFull || p.gathersAt(to)) && !p.hasSpareCPU(to, part) && !p.relieves(to, from, part)
}

// movesAway reports whether requests would wait for more round trips between regions after a move.
func (p *planner) movesAway(part *partition, from, to *Node) bool {
	writers := p.writers(part)
	return writers != nil && p.roundTrips(part, writers, to) > p.roundTrips(part, writers, from)
}
