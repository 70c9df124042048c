package replication

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file measures the round trips to the other nodes from the echoed heartbeats. Unlike the
// kernel's figure for a connection, they include any proxy or relay.
//
// Invariant: a round trip affects only timeouts and placement. It never shortens or extends a
// promise or a lease.

// measure records the round trip of an echoed heartbeat. Each event loop of the peer echoes it, and
// the first loop stands for the node.
func (p *pair) measure(now kv.Instant, a *HeartbeatAck) {
	if a.Loop == 0 && a.Sent <= now {
		p.trip.Add(now, min(time.Duration(now-a.Sent), kv.RoundTripMax))
	}
}

// RoundTrip returns the round trip to another node, and whether it has been measured. A node that no
// longer responds keeps its last figure.
func (s *Set) RoundTrip(n kv.NodeID) (time.Duration, bool) {
	p := s.support.pair(n)
	if p == nil || !p.trip.Settled() {
		return 0, false
	}
	return p.trip.Shortest(), true
}

// RoundTrips returns all measured round trips, sorted by node.
func (s *Set) RoundTrips() (trips []kv.RoundTrip) {
	for _, p := range s.support.pairs {
		if p.trip.Settled() {
			trips = append(trips, kv.RoundTrip{Node: p.node, Time: p.trip.Shortest()})
		}
	}
	return trips
}

// MeasuredPeers returns the length of RoundTrips.
func (s *Set) MeasuredPeers() (n int) {
	for _, p := range s.support.pairs {
		if p.trip.Settled() {
			n++
		}
	}
	return n
}
