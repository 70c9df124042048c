package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// roundTrips holds the round trips that one node has last reported, sorted by peer. They are not
// replicated: every node sends them with its first report to a new leader.
type roundTrips []kv.RoundTrip

func (r roundTrips) to(n kv.NodeID) (time.Duration, bool) {
	i, ok := slices.BinarySearchFunc(r, n, func(t kv.RoundTrip, n kv.NodeID) int { return cmp.Compare(t.Node, n) })
	if !ok {
		return 0, false
	}
	return r[i].Time, true
}

// farthest returns the longest round trip from a node with a replica of d to any live node. It is 0
// within a region, where the fixed timeouts suffice.
func (nt *nodeTable) farthest(d *kv.Descriptor) (longest time.Duration) {
	for _, r := range d.Replicas {
		for _, t := range nt.node(r.Node).roundTrips {
			if t.Time >= kv.RoundTripDistant && nt.liveness(t.Node) == kv.NodeLive {
				longest = max(longest, min(t.Time, kv.RoundTripSupported))
			}
		}
	}
	return longest
}

// setRoundTrips stores a node's round trips, and summarizes them now, because the status is requested
// far more often than they change.
func (nt *nodeTable) setRoundTrips(ns *nodeState, trips []kv.RoundTrip) {
	ns.roundTrips = trips
	live := []time.Duration{0} // the node itself
	for _, t := range trips {
		if nt.liveness(t.Node) == kv.NodeLive {
			live = append(live, t.Time)
		}
	}
	slices.Sort(live)
	ns.tripSummary = kv.NodeRoundTrips{Majority: live[len(live)/2], Farthest: live[len(live)-1]}
}

// roundTripStatus returns the round trips of a live node, or nil if they are unknown.
func (nt *nodeTable) roundTripStatus(n kv.NodeID) *kv.NodeRoundTrips {
	ns := nt.node(n)
	toCore, known := ns.roundTrips.to(nt.env.opts.Self)
	if len(ns.roundTrips) == 0 || !known && n != nt.env.opts.Self || nt.liveness(n) != kv.NodeLive {
		return nil
	}
	summary := ns.tripSummary
	summary.Core = toCore
	return &summary
}
