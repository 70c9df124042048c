package placement

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

const (
	copiesDefault = 4
	// tiersMax is the number of locality tiers that are considered when a replica moves.
	tiersMax = 6
	// reserveMax caps the reserve in bytes. The reserve is the tenth of a disk that replica moves
	// leave free.
	reserveMax = 16 << 30
	// failedBefore outweighs every score of crowding.
	failedBefore = 1 << 63
)

func reserve(d kv.DiskSpace) int64 { return min(d.Total/10, reserveMax) }

// NearlyFull reports whether a disk has less than half of its reserve free, so that replicas should
// move off it. The balancer moves replicas back only once the whole reserve is free.
func NearlyFull(d kv.DiskSpace) bool { return d.Total > 0 && d.Free < reserve(d)/2 }

// spare returns the free space beyond the reserve that a node's disk would have after receiving a
// partition. It returns 0 if the disk size is unknown.
func (n *Node) spare(part *Partition) int64 {
	if n.Disk.Total == 0 {
		return 0
	}
	return n.Disk.Free - n.incomingBytes - part.Bytes - reserve(n.Disk)
}

// Takes reports whether a node may receive a replica of a partition. Unlike a move for balance, a
// mandatory move may use half of the disk's reserve, and may target a node that has only recently
// become live.
func (n *Node) Takes(part *Partition, cause Cause) bool {
	if _, has := part.Descriptor.ReplicaOn(n.Node); has || !n.eligible() || n.Full {
		return false
	}
	if cause == ForBalance {
		return !n.Unsteady && !n.Interrupted && !n.Slow && n.spare(part) >= 0
	}
	return n.spare(part) >= -reserve(n.Disk)/2
}

func sameDomain(a, b *Node) bool { return a.place[len(a.place)-1] == b.place[len(b.place)-1] }

// closeness scores how likely two nodes are to fail together. The most significant byte of the
// score is set if they are in the same domain. One byte follows for each shared tier, coarsest
// first. Sums of scores therefore rank nodes in the same order as Choose. Scores of up to 255 nodes
// can be added without a carry from one byte into the next.
func closeness(a, b *Node) (c uint64) {
	if sameDomain(a, b) {
		c = 1 << (8 * tiersMax)
	}
	for i := 0; i < min(len(a.place), len(b.place), tiersMax) && a.place[i] == b.place[i]; i++ {
		c += 1 << (8 * (tiersMax - 1 - i))
	}
	return c
}

// crowding sums the closeness of n to the other nodes, ignoring without, the node that n replaces.
// A more significant byte counts the domains to which n would give a majority of the want voters.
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

// crowding scores how much n shares failure domains with the partition's voters, ignoring the node
// without. Lower is better.
func (part *partition) crowding(n, without *Node) uint64 {
	return crowding(n, part.voters, without, part.Want)
}

// target returns the best node for a new replica, or nil if no node can take it. old is the node
// whose replica is replaced, or nil. The criteria are, in order: earlier failures of a repair,
// failure domains, recent interruptions, the disk's speed and free space, and load. The result may be
// saturated for the given cause, in which case the move waits. Only a node that is saturated even for
// repairs, or occupied during an evacuation, is passed over in favor of a more loaded node.
func (p *planner) target(part *partition, old *Node, cause Cause) (best *Node) {
	var least uint64
	for i := range p.nodes {
		n := &p.nodes[i]
		c := part.crowding(n, old)
		if cause == ForRepair && slices.Contains(part.Failed, n.Node) {
			c |= failedBefore
		}
		if best != nil && c > least || !n.Takes(part.Partition, cause) {
			continue
		}
		if best == nil || cmp.Or(
			cmp.Compare(c, least),
			compareFlags(n.Interrupted, best.Interrupted),
			compareFlags(n.Slow, best.Slow),
			compareFlags(n.spare(part.Partition) < 0, best.spare(part.Partition) < 0),
			compareFlags(p.saturated(n, ForRepair), p.saturated(best, ForRepair)),
			compareFlags(cause == ForLeaving && n.occupied(), cause == ForLeaving && best.occupied()),
			cmp.Compare(p.weight(n), p.weight(best)),
		) < 0 {
			best, least = n, c
		}
	}
	return best
}

// saturated reports whether a node has reached its limit of incoming snapshot transfers for the
// given cause.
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
