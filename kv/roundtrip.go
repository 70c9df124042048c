package kv

import "time"

// RoundTrip is the time from a node's heartbeat to its echo from Node, including any proxy or relay.
// It is the shortest of the last 5 to 10 seconds.
type RoundTrip struct {
	Node NodeID
	Time time.Duration
}

// RoundTripMax bounds a measured round trip, so that sums and multiples cannot overflow.
const RoundTripMax = time.Minute

// RoundTripSupported is the longest round trip, between nodes or from a client, for which all default
// settings are meant. A timeout that cannot adapt allows for it.
const RoundTripSupported = 400 * time.Millisecond

// RoundTripDistant is the shortest round trip that lengthens a timeout. The fixed timeouts cover shorter
// ones several times, so nothing changes within a region.
const RoundTripDistant = 20 * time.Millisecond

// NodeRoundTrips summarizes the round trips from one node to the other live nodes.
type NodeRoundTrips struct {
	Core     time.Duration // to the core's leader, which every write waits for
	Majority time.Duration // to the nearest majority of the nodes, which includes the node itself
	Farthest time.Duration
}
