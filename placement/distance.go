package placement

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A commit waits for a majority of its partition's voters. The round trip in which a voter reaches
// one is that voter's distance (rule Z16).

const (
	// regionGap is the least round trip between two regions. Smaller differences move nothing.
	regionGap = 10 * time.Millisecond
	// doubtfulGap replaces regionGap where queueing is a likelier cause than distance: for a busy
	// node, and for two nodes whose localities name the same region.
	doubtfulGap = 50 * time.Millisecond
	// unmeasured stands for a round trip or a distance that is not known.
	unmeasured time.Duration = -1
)

// margin is the difference, in percent, from which one distance counts as longer than another. The
// difference must also exceed twice that percentage of the gap between regions.
type margin time.Duration

// A leader leaves a node at a wider margin than it may move to one, so that a distance near either
// threshold cannot move it back and forth.
const leaveMargin, enterMargin margin = 50, 25

// spansRegions reports whether any two nodes are far enough apart for distances to matter.
func spansRegions(nodes []Node) bool {
	return slices.ContainsFunc(nodes, func(n Node) bool {
		return slices.ContainsFunc(n.RoundTrips, func(t kv.RoundTrip) bool { return t.Time > regionGap/2 })
	})
}

// namedRegion returns a node's locality up to its tier "region", or "" if it has no such tier.
func namedRegion(c Candidate) string {
	all := tiers(c)
	i := slices.IndexFunc(all, func(tier string) bool { return strings.HasPrefix(tier, "region=") })
	return strings.Join(all[:i+1], ",")
}

// roundTrip returns the round trip between two nodes, and whether either has reported it. Both
// measure the same path, and errors only add to it, so the smaller figure counts.
func (n *Node) roundTrip(o *Node) (time.Duration, bool) {
	if n.Node == o.Node {
		return 0, true
	}
	there, back := n.reportedTrip(o), o.reportedTrip(n)
	if there == unmeasured || back == unmeasured {
		// unmeasured is negative, so max picks the one figure that is known. The two are equal only
		// if neither is.
		return max(there, back, 0), there != back
	}
	return min(there, back), true
}

func (n *Node) reportedTrip(to *Node) time.Duration {
	i, ok := slices.BinarySearchFunc(n.RoundTrips, to.Node, func(t kv.RoundTrip, id kv.NodeID) int {
		return cmp.Compare(t.Node, id)
	})
	if !ok {
		return unmeasured
	}
	return n.RoundTrips[i].Time
}

// gapTo returns the least delay that shows n to be in another region than o.
func (n *Node) gapTo(o *Node) time.Duration {
	if n.Load.CPU > cpuBusy || n.Load.Overloaded || n.Load.Refusing || n.region != "" && n.region == o.region {
		return doubtfulGap
	}
	return regionGap
}

// apart reports whether the measured round trip puts two nodes in different regions.
func (n *Node) apart(o *Node) bool {
	trip, _ := n.roundTrip(o)
	return trip > max(n.gapTo(o), o.gapTo(n))
}

// measure computes the distance of each voter from a majority of live voters.
func (part *partition) measure() {
	part.distances = make([]time.Duration, len(part.voters))
	majority := part.members()/2 + 1
	for i, n := range part.voters {
		trips := make([]time.Duration, 0, 8) // allocated on the stack
		for _, o := range part.voters {
			if trip, ok := n.roundTrip(o); ok && o.Liveness == kv.NodeLive {
				trips = append(trips, trip)
			}
		}
		slices.Sort(trips)
		part.distances[i] = unmeasured
		if len(trips) >= majority {
			// trips includes the voter itself at 0. With three voters, the distance is therefore
			// the round trip to the nearer of the other two.
			part.distances[i] = trips[majority-1]
		}
	}
}

// distance returns the round trip in which a voter reaches a majority, or unmeasured.
func (part *partition) distance(n *Node) time.Duration {
	i := slices.Index(part.voters, n)
	if i < 0 || part.distances == nil {
		return unmeasured
	}
	return part.distances[i]
}

// farther reports whether n is known to be farther from a majority than another voter, by a margin.
// For example, with leaveMargin and regionGap, n must be beyond 11 ms if the other voter is at 1
// ms, and beyond 90 ms if it is at 60 ms.
func (part *partition) farther(n, than *Node, m margin) bool {
	far, near := part.distance(n), part.distance(than)
	return near != unmeasured && far-near > max(near, 2*n.gapTo(than))*time.Duration(m)/100
}
