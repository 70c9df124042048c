package placement

import "math"

// This file estimates from measured round trips how long clients wait. It decides whether gathering
// (colocate.go) may take a leader to a voter that is far from a majority, and keep it there.

// waitsLess reports whether the clients of a partition wait less with its leader on n than on
// another voter, by more than a percentage. The clients of the core are all that write.
func (p *planner) waitsLess(part *partition, n, than *Node, percent float64) bool {
	switch {
	case !p.view.Gather || p.oracle == nil:
		return false
	case part.system():
		return p.totalWait(n) < p.totalWait(than)*(1-percent/100)
	}
	writers := p.writers(part)
	return writers != nil && p.wait(part, writers, n, p.oracle) < p.wait(part, writers, than, p.oracle)*(1-percent/100)
}

// totalWait sums the waits of all written partitions with the given oracle, if each has its best
// leader.
func (p *planner) totalWait(oracle *Node) (sum float64) {
	for _, part := range p.parts {
		if !part.Load.Drew {
			continue
		}
		writers, least := p.writers(part), math.Inf(1)
		for _, n := range part.voters {
			if n.eligible() {
				least = min(least, p.wait(part, writers, n, oracle))
			}
		}
		sum += least
	}
	return sum
}

// wait estimates the seconds for which the partition's requests of one second wait for the network.
// Every request travels to the leader, and a write also waits for the oracle and for a majority. Without
// leases, so does a read for a majority. The result is infinite if a round trip is not known.
func (p *planner) wait(part *partition, writers []writer, leader, oracle *Node) float64 {
	timestamp, known := leader.roundTrip(oracle)
	if !known || part.distance(leader) == unmeasured {
		return math.Inf(1)
	}
	travel := 0.0
	for _, w := range writers {
		trip, known := leader.roundTrip(w.nearest)
		if !known {
			return math.Inf(1)
		}
		travel += trip.Seconds() * float64(w.share) / 1000
	}
	requests, writes := part.Load.Requests, max(1, min(part.Load.TimestampRequests, part.Load.Requests))
	if requests == 0 {
		requests = 4 // assume mostly reads, so that a pause does not take the leader from its clients
	}
	majority, waiting := part.distance(leader), writes
	if !p.view.Leases {
		timestamp, waiting = max(timestamp, majority), requests // the oracle must be confirmed too
	}
	return float64(requests)*travel + float64(writes)*timestamp.Seconds() + float64(waiting)*majority.Seconds()
}
