package sim

import "github.com/kvd-db/kvd/kv"

// region is a letter that names a region. The zero value is a place near every node.
type region byte

// geography places the nodes in regions. Without regions, all nodes are close together.
type geography struct {
	regions    string        // one letter per node
	roundTrips map[string]ns // by the two letters of a pair of regions, in alphabetical order
	jitter     float64       // a packet between regions takes up to this fraction longer
	clients    region        // of the clients that do not choose their own
	declared   bool          // clients tell the nodes their region
	unnamed    bool          // localities do not reveal the regions
}

// regionOf returns the region of a node.
func (g *geography) regionOf(id kv.NodeID) region {
	if g.regions == "" {
		return 0
	}
	return region(g.regions[id-1])
}

// roundTrip returns the least round trip that the distance between two regions causes.
func (g *geography) roundTrip(a, b region) ns {
	return g.roundTrips[string([]byte{byte(min(a, b)), byte(max(a, b))})]
}

// diameter returns the longest round trip between two regions, with jitter.
func (g *geography) diameter() (longest ns) {
	for _, d := range g.roundTrips {
		longest = max(longest, d)
	}
	return longest + ns(g.jitter*float64(longest))
}

// travel picks the one-way delay that the distance between two regions adds.
func (n *network) travel(from, to region) ns {
	g := &n.w.cfg.geography
	if from == 0 || from == to {
		return 0
	}
	d := g.roundTrip(from, to) / 2
	return d + n.w.upTo(ns(g.jitter*float64(d)))
}

// distance is like travel, for two nodes.
func (n *network) distance(from, to kv.NodeID) ns {
	g := &n.w.cfg.geography
	return n.travel(g.regionOf(from), g.regionOf(to))
}
