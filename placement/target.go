package placement

import (
	"cmp"

	"github.com/kvd-db/kvd/kv"
)

const (
	copiesDefault = 4
	// tiersMax is how many tiers of a locality count when a replica moves.
	tiersMax = 6
	// reserveMax bounds the tenth of a disk that moves leave free.
	reserveMax = 16 << 30
)

func reserve(d kv.DiskSpace) int64 { return min(d.Total/10, reserveMax) }

// NearlyFull reports whether a disk has so little room that replicas leave it. They come back at twice as much.
func NearlyFull(d kv.DiskSpace) bool { return d.Total > 0 && d.Free < reserve(d)/2 }

// spare is what a node's disk has free beyond its reserve once it holds a partition; 0 if that is not known.
func (n *Node) spare(part *Partition) int64 {
	if n.Disk.Total == 0 {
		return 0
	}
	return n.Disk.Free - n.incomingBytes - part.Bytes - reserve(n.Disk)
}

// Takes reports whether a node may get a replica of a partition. What must move may use half of the disk's reserve, and a node
// that has only just come.
func (n *Node) Takes(part *Partition, cause Cause) bool {
	if _, has := part.Descriptor.ReplicaOn(n.Node); has || !n.eligible() || n.Full {
		return false
	}
	if cause == ForBalance {
		return !n.Unsteady && n.spare(part) >= 0
	}
	return n.spare(part) >= -reserve(n.Disk)/2
}

func sameDomain(a, b *Node) bool { return a.place[len(a.place)-1] == b.place[len(b.place)-1] }

// closeness says how likely two nodes fail together. It has a byte for being in one domain, then one for each tier that they share,
// the coarsest first. So sums of it compare as Choose does.
func closeness(a, b *Node) (c uint64) {
	if sameDomain(a, b) {
		c = 1 << (8 * tiersMax)
	}
	for i := 0; i < min(len(a.place), len(b.place), tiersMax) && a.place[i] == b.place[i]; i++ {
		c += 1 << (8 * (tiersMax - 1 - i))
	}
	return c
}

// crowding is how close a node is to some others, but for one whose place it takes. Above the
// bytes of closeness it counts the domains that get a majority of the wanted voters by this node.
func crowding(n *Node, others []*Node, without *Node, want int) (sum uint64) {
	for _, o := range others {
		if o != without {
			sum += closeness(n, o)
		}
	}
	if sum == 0 {
		return 0
	}
	excess := n.excess(minority(want), func(tier int) (held int) {
		for _, o := range others {
			if o != without && o.shares(n.place) > tier {
				held++
			}
		}
		return held
	})
	return sum + uint64(min(excess, tiersMax))<<(8*(tiersMax+1))
}

// crowding is that of a node among the partition's voters.
func (part *partition) crowding(n, without *Node) uint64 {
	return crowding(n, part.voters, without, part.Want)
}

// target is the best node for a new replica, in the place of that on old if there is one; nil if none takes it. Failure domains
// come first, then room on the disk, then load. The node may be saturated: only a repair rather goes elsewhere than waits.
func (p *planner) target(part *partition, old *Node, cause Cause) (best *Node) {
	var least uint64
	for i := range p.nodes {
		n := &p.nodes[i]
		c := part.crowding(n, old)
		if best != nil && c > least || !n.Takes(part.Partition, cause) {
			continue
		}
		if best == nil || cmp.Or(
			cmp.Compare(c, least),
			compareFlags(n.spare(part.Partition) < 0, best.spare(part.Partition) < 0),
			compareFlags(p.saturated(n, ForRepair), p.saturated(best, ForRepair)),
			cmp.Compare(p.weight(n), p.weight(best)),
		) < 0 {
			best, least = n, c
		}
	}
	return best
}

// saturated reports whether a node receives as many copies as it may.
func (p *planner) saturated(n *Node, cause Cause) bool {
	copiesMax := cmp.Or(p.view.CopiesMax, copiesDefault)
	if cause == ForRepair {
		return n.incoming >= 2*copiesMax
	}
	return n.incoming >= copiesMax
}

// compareFlags orders false before true.
func compareFlags(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
