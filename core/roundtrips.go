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

// roundTrip returns the round trip between two nodes, and whether either of them has reported it.
// Both measure the same path, and errors only add to it, so the smaller figure counts. A node that
// has stopped keeps its last figures.
func (nt *nodeTable) roundTrip(a, b kv.NodeID) (time.Duration, bool) {
	if a == b {
		return 0, true
	}
	there, okThere := nt.reportedTrip(a, b)
	back, okBack := nt.reportedTrip(b, a)
	if okThere && okBack {
		return min(there, back), true
	}
	return max(there, back), okThere || okBack
}

func (nt *nodeTable) reportedTrip(from, to kv.NodeID) (time.Duration, bool) {
	if ns := nt.byID[from]; ns != nil {
		return ns.roundTrips.to(to)
	}
	return 0, false
}
