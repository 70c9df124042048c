package placement

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// NodeLoad is the load that a node reports. The zero value means that the load is unknown; no
// leaders move to or from such a node for load reasons.
type NodeLoad struct {
	OracleLatency time.Duration // round trip to the oracle; near zero on the oracle's node, 0 if unknown
	CPU           int           // utilization, in thousandths of the node's available CPUs
	Coming        int           // estimated part of the CPU field due to leaders that just moved here
	Overloaded    bool          // utilization has been too high for a while, so leaders move away
	Lasting       bool          // the overload has lasted long enough to justify moving replicas
	Strained      bool          // the node was overloaded in the last few minutes
	Refusing      bool          // the node has refused requests for overload in the last few seconds
	Capacity      int           // thousandths of a CPU that the node can use; 0 if unknown
}

// PartitionLoad is the load on a partition's leader.
type PartitionLoad struct {
	Requests, TimestampRequests int  // client requests and timestamp requests per second
	Drew                        bool // the leader requested timestamps in the last few minutes
	Frequent                    bool // it requested many timestamps per second in the last few minutes
	Rising                      bool // it does so now, but not yet for long enough to be Frequent
	Rests                       bool // the leader moved recently and must stay where it is
	Writers                     []WriteShare
	// ReplicaWork is the estimated work of each replica, and LeaderWork is the additional work of the
	// leader. Their unit is arbitrary, but the same for all partitions.
	LeaderWork, ReplicaWork int64
}

// WriteShare is the fraction of a partition's writes that comes from one locality.
type WriteShare struct {
	Locality string
	Share    int // in thousandths of all writes
}

const (
	// oracleLatencyGain is the minimum reduction in timestamp latency that justifies a leader move.
	// A round trip between two zones takes at least this long, and one within a zone takes less.
	oracleLatencyGain = 300 * time.Microsecond
	// oracleLatencyFar is the timestamp latency above which a node is considered to be in a
	// different region from the oracle. Leaders move toward the oracle only within its region.
	// Otherwise a client near the leader would pay the cross-region round trip instead.
	oracleLatencyFar = 5 * time.Millisecond
	// roundTripGainMin is the number of cross-region round trips per request that a move must save,
	// in thousandths. It keeps a leader in place when two regions write about equally.
	roundTripGainMin = 250
	// A node accepts leaders while its CPU utilization is below cpuRoom, as long as they do not
	// raise it above cpuFull. An overloaded node sheds leaders until it is below cpuFull, or until
	// no other node has clearly less load.
	cpuRoom, cpuFull = 500, 600
	// cpuGain is the minimum by which a move off an overloaded node must lower the higher CPU
	// utilization of the two nodes. Every such move therefore improves the balance, and none is
	// reversed.
	cpuGain = 50
	// comingMax limits the CPU load that moves to one node at a time. Clients that get faster
	// responses send more requests, so the effect of earlier moves must be measured before more
	// load follows.
	comingMax = 150
)

// gather moves leaders to the region in which their clients wait least. Within the oracle's region,
// it moves them to the nodes with the lowest timestamp latency. Partitions with the most timestamp
// requests go first. Every write waits for a timestamp, so even a single occasional writer
// justifies a move.
func (p *planner) gather() {
	var drawing []*partition
	for _, part := range p.parts {
		if part.Load.TimestampRequests > 0 && p.movable(part) {
			drawing = append(drawing, part)
		}
	}
	slices.SortFunc(drawing, func(a, b *partition) int {
		return cmp.Or(cmp.Compare(b.Load.TimestampRequests, a.Load.TimestampRequests), cmp.Compare(a.id, b.id))
	})
	for _, part := range drawing {
		if p.used.loadMoves >= p.view.LoadMovesMax {
			return
		}
		from := part.leader
		to, why := p.nearWriters(part, from), "its clients then need fewer round trips between regions"
		if to == nil && !from.farFromOracle() {
			to = p.closestToOracle(part, from)
			if to != nil {
				why = fmt.Sprintf("it requests %d timestamps per second, which take %v on node %d and %v on node %d",
					part.Load.TimestampRequests, from.Load.OracleLatency.Round(10*time.Microsecond), from.Node,
					to.Load.OracleLatency.Round(10*time.Microsecond), to.Node)
			}
		}
		if to != nil && p.acceptsMoreWork(to, part) {
			p.moveLeader(part, to, ForLoad, why)
		}
	}
}

// relieve moves leaders off overloaded nodes by measured utilization, which includes the costs that
// estimates of work miss. It starts with the leaders that serve the most requests per timestamp
// request, because they lose the least by moving away from the oracle.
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
			// This compares Requests/(TimestampRequests+1), multiplied out to stay in integers.
			return cmp.Compare(b.Load.Requests*(a.Load.TimestampRequests+1),
				a.Load.Requests*(b.Load.TimestampRequests+1))
		})
		for _, part := range leads {
			if from.Load.CPU < cpuFull || p.used.loadMoves >= p.view.LoadMovesMax {
				break
			}
			to := p.best(part, func(n *Node) bool {
				return p.relieves(n, from, part) &&
					!n.farFromOracle()
			}, func(a, b *Node) int {
				if p.hasSpareCPU(a, part) && p.hasSpareCPU(b, part) &&
					from.closerToOracle(a) != from.closerToOracle(b) {
					return cmp.Compare(a.Load.OracleLatency, b.Load.OracleLatency)
				}
				return cmp.Compare(a.Load.CPU, b.Load.CPU)
			})
			if to != nil {
				p.moveLeader(part, to, ForLoad, fmt.Sprintf("node %d is at %d%% CPU, and node %d at %d%%",
					from.Node, from.Load.CPU/10, to.Node, to.Load.CPU/10))
			}
		}
	}
}

// closestToOracle returns the node with the lowest timestamp latency among the partition's voters
// that have spare CPU. It returns nil if the gain over from would not justify a move.
func (p *planner) closestToOracle(part *partition, from *Node) *Node {
	return p.best(part, func(n *Node) bool {
		return p.hasSpareCPU(n, part) && p.attracts(part, n, from) &&
			p.mayGather(n, from)
	}, func(a, b *Node) int {
		return cmp.Compare(a.Load.OracleLatency, b.Load.OracleLatency)
	})
}

// nearWriters returns the node on which the partition's leader would need the fewest cross-region
// round trips. It returns nil if a move would save little, or if the location of the writers is
// unknown.
func (p *planner) nearWriters(part *partition, from *Node) *Node {
	writers := p.writers(part)
	if writers == nil {
		return nil
	}
	to := p.best(part, func(n *Node) bool { return p.hasSpareCPU(n, part) }, func(a, b *Node) int {
		return cmp.Or(cmp.Compare(p.roundTrips(part, writers, a), p.roundTrips(part, writers, b)),
			cmp.Compare(sharedWith(writers, b), sharedWith(writers, a)), cmp.Compare(a.Load.OracleLatency,
				b.Load.OracleLatency))
	})
	if to == nil ||
		p.roundTrips(part, writers, from)-p.roundTrips(part, writers, to) <= roundTripGainMin*part.Load.Requests {
		return nil
	}
	// Within the oracle's region, go straight to the node at which leaders gather. Otherwise a
	// later plan would move the leader a second time.
	if !to.farFromOracle() {
		return cmp.Or(p.closestToOracle(part, to), to)
	}
	return to
}

// place is a locality from which clients write.
type place struct {
	tiers   []string
	nearest *Node // node with the most tiers in common; nil if none shares a tier
}

func (p *planner) place(locality string) *place {
	if x := p.places[locality]; x != nil {
		return x
	}
	x := &place{tiers: tiers(Candidate{Locality: locality})}
	most := 0
	for i := range p.nodes {
		n := &p.nodes[i]
		if c := sharedTiers(x.tiers, tiers(n.Candidate)); n.Load.OracleLatency != 0 && c > most {
			x.nearest = n
			most = c
		}
	}
	p.places[locality] = x
	return x
}

// writer is a client locality that has a node nearby, with its share of a partition's writes.
type writer struct {
	*place
	share int
}

// writers returns the localities from which a partition is written. It returns nil unless most
// writes come from known localities with a node nearby.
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

// roundTrips estimates the cross-region round trips per second, in thousandths, that the
// partition's requests would wait for with the given leader. Every request travels from the client
// to the leader. A request that needs a timestamp also waits for the oracle and for a majority of
// the voters. Without leases, a read waits for that majority too, and so does an oracle nearby. Reads
// are assumed to come from the same localities as writes.
func (p *planner) roundTrips(part *partition, writers []writer, leader *Node) int {
	clients, read, write := 0, 0, 0
	for _, w := range writers {
		if !leader.sameRegion(w.nearest) {
			clients += w.share
		}
	}
	near, voters := 0, 0
	for _, r := range part.Descriptor.Replicas {
		if n := p.node(r.Node); r.Role == kv.RoleVoter {
			voters++
			if n != nil && n.sameRegion(leader) {
				near++
			}
		}
	}
	// write and read count the round trips to other regions that one request needs after it has
	// reached the leader. The first is for a majority, and the second for the timestamp.
	if near <= voters/2 {
		write++
		if !p.view.Leases {
			read++
		}
	}
	if leader.farFromOracle() || read > 0 {
		write++
	}
	requests, draws := part.Load.Requests, min(part.Load.TimestampRequests, part.Load.Requests)
	if requests == 0 {
		requests, draws = 2, 1 // for an idle partition, assume one read and one write
	}
	return requests*clients + 1000*(draws*write+(requests-draws)*read)
}

// sharedWith measures how close a node is to the writers. It sums the number of leading tiers that
// the node shares with each writer, weighted by the writer's share.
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

// sameRegion reports whether two nodes are in the same region: either both are in the oracle's
// region, or both are outside it and share their first tier.
func (n *Node) sameRegion(o *Node) bool {
	return n.farFromOracle() == o.farFromOracle() &&
		(!n.farFromOracle() || n.Node == o.Node || sharedTiers(tiers(n.Candidate), tiers(o.Candidate)) > 0)
}

// farFromOracle reports whether a node is in a different region from the oracle.
func (n *Node) farFromOracle() bool { return n.Load.OracleLatency > oracleLatencyFar }

// movable reports whether a partition's leader may be moved for load reasons.
func (p *planner) movable(part *partition) bool {
	return !part.system() && !part.touched && !part.Load.Rests && part.leader.Load.OracleLatency != 0
}

// best returns the node that sorts first by compare, among the voters that satisfy wanted and may
// take over the partition's leadership. It returns nil if there is none.
func (p *planner) best(part *partition, wanted func(*Node) bool, compare func(a, b *Node) int) (best *Node) {
	for _, n := range part.voters {
		if !part.mayLead(n) || n.Load.OracleLatency == 0 || !wanted(n) {
			continue
		}
		if best == nil || cmp.Or(compare(n, best), cmp.Compare(n.Node, best.Node)) < 0 {
			best = n
		}
	}
	return best
}

// closerToOracle reports whether n's timestamp latency is lower than the other node's by enough to
// justify a move.
func (n *Node) closerToOracle(than *Node) bool {
	return n.Load.OracleLatency+oracleLatencyGain <= than.Load.OracleLatency
}

// attracts reports whether the partition's writes are enough faster on n than on the other node to
// justify a move. Frequent writes gain from the oracle's own node even on a fast network: they need no
// messages for their timestamps, share log writes with the other leaders there, and commit across
// those partitions in one round of consensus.
func (p *planner) attracts(part *partition, n, than *Node) bool {
	return n.closerToOracle(than) ||
		part.Load.Frequent && n == p.oracle && n.Load.OracleLatency < than.Load.OracleLatency
}

// gathersAt reports whether a node attracts leaders because of its low timestamp latency.
func (p *planner) gathersAt(n *Node) bool {
	return n.Load.OracleLatency != 0 && slices.ContainsFunc(p.nodes, func(o Node) bool { return n.closerToOracle(&o) })
}

// hasSpareCPU reports whether a node has enough spare CPU to lead a partition.
func (p *planner) hasSpareCPU(n *Node, part *partition) bool {
	return n.Load.CPU < cpuRoom && n.Load.CPU+p.work(part) <= cpuFull
}

// relieves reports whether n, after taking over the partition, would still have clearly less load
// than from has now. If the nodes' work is known, n must not become overloaded, because shedLeaders
// decides between overloaded nodes.
func (p *planner) relieves(n, from *Node, part *partition) bool {
	after := n.Load.CPU + p.work(part)
	return after+cpuGain <= from.Load.CPU && (!p.weighed() || after <= cpuBusy && !n.Load.Overloaded)
}

// acceptsMoreWork reports whether a node can take over a partition's load without exceeding
// comingMax. A node without recent moves accepts any load.
func (p *planner) acceptsMoreWork(n *Node, part *partition) bool {
	return n.Load.Coming == 0 || n.Load.Coming+p.work(part) <= comingMax
}

// work estimates the CPU load of a partition's leader, in thousandths, from its share of the
// requests on its node. This overestimates the load that moves with the leader, because part of the
// node's load comes from its followers.
func (p *planner) work(part *partition) int {
	from := part.leader
	if part.Load.Requests == 0 {
		return 0
	}
	return max(1, from.Load.CPU*part.Load.Requests/max(from.requests, part.Load.Requests))
}

// conflictsWithLoad reports whether a move that balances leader counts would undo an
// administrator's move, or a past or imminent move for load reasons.
func (p *planner) conflictsWithLoad(part *partition, from, to *Node) bool {
	switch {
	case part.Load.Rests || !p.tolerates(from, to, part.Load.LeaderWork):
		return true
	case !p.view.Gather:
		return part.Load.Requests > 0 && to.Load.Strained && !p.relieves(to, from, part)
	case part.Load.Rising: // the cooldown after this move would keep the leader from gathering
		return true
	case part.Load.Drew && p.movesAway(part, from, to):
		return true
	// gather would move the leader back to from, or on to a third node.
	case part.Load.Drew && !to.farFromOracle() && (p.attracts(part, from, to) || p.closestToOracle(part, to) != nil):
		return true
	}
	// A leader with requests must neither fill its target nor use up the CPU of a node at which
	// leaders gather. It may still move if the target has CPU to spare, or ends clearly less busy
	// than from.
	return part.Load.Requests > 0 && (to.Load.CPU+p.work(part) > cpuFull || p.gathersAt(to)) &&
		!p.hasSpareCPU(to, part) && !p.relieves(to, from, part)
}

// movesAway reports whether a move would increase the number of cross-region round trips.
func (p *planner) movesAway(part *partition, from, to *Node) bool {
	writers := p.writers(part)
	return writers != nil && p.roundTrips(part, writers, to) > p.roundTrips(part, writers, from)
}
