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
