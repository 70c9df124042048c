package replication

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A node whose links lose packets responds often enough to keep its followers and its score (L118),
// but each of its messages may wait for several of TCP's retransmission timeouts. It therefore leaves
// the leaderships to the other voters (L135).
//
// Invariant: a leadership leaves a voter under the same condition under which that voter is refused as
// a successor, so it does not go back and forth.

// Loss is the part of a health report that describes lost packets. Nodes report it from cluster
// version 13.
type Loss struct {
	// Link is set if packets from the sender to the recipient are lost. Only a sender can count them.
	Link bool
	// Node is set if the sender's links to most of its peers lose packets, in either direction.
	Node bool
}

// heardFor is how long a peer's last report counts. It outlasts a stalled link and the reconnection
// (L88), which are common where packets are lost.
const heardFor = 10 * time.Second

// ownLoss describes the lost packets of the local node.
type ownLoss struct {
	to     []kv.NodeID // the peers to which its packets are lost
	lossy  bool        // see Loss.Node
	wakeAt kv.Instant  // earliest time at which its leaders are woken again
}

// LossyLinks replaces the list of the peers to which this node's packets are lost (L134).
func (s *Set) LossyLinks(to []kv.NodeID) { s.loss.to = to }

// Lossy reports whether the links between this node and most of its peers lose packets.
func (s *Set) Lossy() bool { return s.loss.lossy }

func (h *peerHealth) current(now kv.Instant) bool {
	return h.reportedAt != 0 && now < h.reportedAt.Add(heardFor)
}

// compareLoss decides which links are lossy and whether the node is, and wakes the leaders that must
// yield. The peers of a lossy node have only one such link each.
func (s *Set) compareLoss(now kv.Instant) {
	l := &s.loss
	heard, lossy := 0, 0
	for _, p := range s.support.pairs {
		p.lossy = slices.Contains(l.to, p.node) || p.health.report.Loss.Link
		if p.health.current(now) {
			heard++
			if p.lossy {
				lossy++
			}
		}
	}
	l.lossy = 2*lossy > heard
	if !l.lossy {
		return
	}
	s.health.rest(now)
	if now < l.wakeAt {
		return
	}
	l.wakeAt = now.Add(time.Second)
	for _, g := range s.groups {
		if g.status.role == Leader && g.tooLossy(g.replica) {
			g.wake()
		}
	}
}

// tooLossy reports whether a voter's node is lossy, and a quorum of the other voters can work without
// it. If they cannot, every commit crosses a lossy link whichever voter leads.
func (g *Group) tooLossy(id kv.ReplicaID) bool {
	if id == g.replica && !g.set.loss.lossy || id != g.replica && !g.healthOf(id).report.Loss.Node {
		return false
	}
	fit := 0
	for _, voter := range g.conf.Voters {
		if g.replacesLossy(kv.ReplicaID(voter)) {
			fit++
		}
	}
	return fit > len(g.conf.Voters)/2
}

// replacesLossy reports whether a voter has sound links, and no reason to give up a leadership at once.
// It need not be responding at this moment, because a lossy node hears its peers only at times.
func (g *Group) replacesLossy(id kv.ReplicaID) bool {
	s := g.set
	h := s.Health()
	if id != g.replica {
		p := g.healthOf(id)
		if !p.current(s.env.Now()) {
			return false
		}
		h = p.report
	}
	return !h.Loss.Node && !h.Blocked && !h.Stopping && h.Disk.Pending <= stallMax
}
