package node

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Farthest returns the time to add to a timeout for each round trip to another node. It is 0 within a
// region (rule L120).
func (n *Node) Farthest() time.Duration { return n.loop.groups.Farthest() }

// distanceAdvice returns advice if a node is too far away for the support duration. A lease counts from
// the sending of a heartbeat, so it needs time for the round trip and for the next heartbeat (L59).
func (l *loop) distanceAdvice() (advice kv.Problem, found bool) {
	support := l.cfg.Replication.SupportDuration
	limit := max(support*2/3, kv.RoundTripSupported)
	if l.groups.Farthest() <= kv.RoundTripSupported {
		return advice, false
	}
	var farthest kv.RoundTrip
	for _, t := range l.groups.RoundTrips() {
		if t.Time > farthest.Time && l.groups.Distance(t.Node) > 0 {
			farthest = t
		}
	}
	trip := farthest.Time.Truncate(10 * time.Millisecond) // the measurement includes the time to respond
	return kv.Problem{Sort: kv.SortAdvice, Text: fmt.Sprintf(
		"its round trip to node %d takes %v, but the support duration allows for %v, so requests may stall: "+
			"repair a relayed link, move the node, or restore into a cluster with a longer --support-duration",
		farthest.Node, trip, limit)}, trip > limit
}
