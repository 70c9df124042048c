package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
)

// This file decides when a leader should transfer leadership to a healthier node (L9, L83 to L85).
//
// Invariant: health affects only when a transfer or an election starts. It never shortens or
// extends a promise or a lease.

// Health is the report about itself that a node sends to all other nodes (L83).
type Health struct {
	Disk delay.Times
	// Blocked is set while the node cannot lead: its disk is full, or an event loop is stalled.
	Blocked bool
	// Resting is set while the node should not be given leaderships: it is slower than most of its
	// peers, it recently had to give up a leadership, it observes irregular heartbeats (L85), a
	// peer is better connected (L118), or its links lose packets (L135).
	Resting bool
	// Stopping is set once the node has begun to shut down (L91).
	Stopping bool
	// Room is the number of bytes of new data that the node's disks can accept. It is valid only if
	// RoomKnown is set. The Set ignores it.
	Room      int64
	RoomKnown bool
	// Lagging is set while the first event loop is far behind in applying committed entries (L9).
	Lagging bool
	// Pressure is how far the node's storage engine is behind, from 0 to 7. The Set ignores it.
	Pressure int
	// Reach is how well the node is connected. Nodes before version 12 do not report it.
	Reach Reach
	Loss  Loss
}

const (
	// A write counts as stalled once it has taken twice a peer's worst write latency, clamped to
	// these bounds. Below the minimum, a transfer would take as long as waiting for the write.
	stallMin = 300 * time.Millisecond
	stallMax = 5 * time.Second
	// A peer whose own write has been in flight for peerPendingMax may be stalling as well. The
	// limit is well below stallMin, because the peer's report can be one heartbeat interval old.
	peerPendingMax = stallMin / 3

	// A disk counts as slower than a peer's disk if, for the duration slowFor, its median sync
	// latency has exceeded both slowMin and slowFactor times the peer's median.
	slowMin    = 20 * time.Millisecond
	slowFactor = 4
	slowFor    = 2 * time.Second

	// After yielding a leadership, a node rests (asks not to be given leaderships) for restMin. The
	// period doubles with each repetition.
	restMin          = 30 * time.Second
	restDoublingsMax = 4
)

// advantage is the reason why a peer would be a better leader than this node.
type advantage uint8

const (
	noAdvantage advantage = iota
	fasterDisk            // this node's disk works, but is much slower than the peer's
	workingDisk           // this node's disk is stalled or full, and the peer's is not
)

// peerHealth is this loop's record of another node's health. A node that has sent no report,
// because it runs an older release, counts as healthy.
type peerHealth struct {
	report      Health
	reportedAt  kv.Instant
	slowerSince kv.Instant // when our disk became much slower than the peer's; 0 if it is not
	advantage   advantage
}

// ownHealth is the health of the local node.
type ownHealth struct {
	disk           delay.Times
	diskBlocked    bool
	stopping       bool
	stalledSince   kv.Instant // when another loop of this node stalled; 0 if none is stalled
	loopStalled    bool       // a loop's stall has outlasted the grace period for delayed heartbeats
	healthierPeers int        // number of peers whose disk makes them better leaders
	outlier        bool       // most peers, and at least two, would be better leaders
	restUntil      kv.Instant
	restDoublings  int // how often the period without new leaderships has been doubled
}

// DiskTimes records the current write latencies of the node's log. Call it before each Tick.
func (s *Set) DiskTimes(t delay.Times) { s.health.disk = t }

// DiskSlow records whether the node's disk is currently unable to accept any writes (L9).
func (s *Set) DiskSlow(slow bool) { s.health.diskBlocked = slow }

// LoopStalled notifies loop 0 that another event loop of this node is stalled, or that all loops
// are running again (L9).
//
// During a stall the node stops requesting support, which releases the followers of the stalled
// loop's leaders. The leaders on loop 0 could keep their followers but would have no lease, so they
// transfer their leadership; with Options.Leases, the core could otherwise allocate no timestamps.
// Leaders on other loops continue without leases or are replaced.
func (s *Set) LoopStalled(stalled bool) {
	if !stalled {
		s.health.stalledSince = 0
	} else if s.health.stalledSince == 0 {
		s.health.stalledSince = max(s.env.Now(), 1)
	}
}

// PeerHealth records the report of another node.
func (s *Set) PeerHealth(from kv.NodeID, h Health) {
	p := &s.support.add(from).health
	p.report = h
	p.reportedAt = s.env.Now()
}

// Health returns this node's report.
func (s *Set) Health() Health {
	h := &s.health
	return Health{
		Disk: h.disk, Blocked: h.diskBlocked || h.loopStalled, Stopping: h.stopping,
		Resting: h.outlier || s.env.Now() < h.restUntil || s.jitter.grace > 0 || s.reach.outranked,
		Lagging: s.backlog.lags(s.env.Now()), Reach: s.reach.score, Loss: Loss{Node: s.loss.lossy},
	}
}

// Stores reports whether another node can currently store the log of partition p: it responds, and
// its disk is neither full nor stalled.
func (s *Set) Stores(n kv.NodeID, p kv.PartitionID) bool {
	if !s.Supported(n, p) {
		return false
	}
	h := &s.support.pair(n).health.report
	return !h.Blocked && h.Disk.Pending <= stallMax
}

// DiskDegraded reports whether the disk has been slow for long enough to warn an operator.
func (s *Set) DiskDegraded() bool {
	d := &s.health.disk
	return d.Pending > slowFor || d.Median > stallMin || s.health.outlier && d.Median > slowMin
}

// sendHealth sends this node's report to all peers.
func (s *Set) sendHealth() {
	h := s.Health()
	for _, p := range s.support.pairs {
		h.Loss.Link = slices.Contains(s.loss.to, p.node)
		s.env.SendHealth(p.node, h)
	}
}

// stalled reports whether the write in flight on disk has taken much longer than the worst recent
// write on the other disk.
func (s *Set) stalled(disk, other *delay.Times) bool {
	return disk.Pending > min(max(2*other.Worst, stallMin)+s.jitter.grace, stallMax)
}

// compareHealth updates each peer's advantage, the reason why it would be a better leader. If an
// advantage has grown, it wakes the affected leaders, whose next tick decides whether to transfer
// leadership.
func (s *Set) compareHealth(now kv.Instant) {
	h := &s.health
	stalled := h.stalledSince != 0 && now >= h.stalledSince.Add(s.jitter.grace)
	wake := stalled && !h.loopStalled
	h.loopStalled = stalled
	healthierPeers, supporters := 0, 0
	for _, p := range s.support.pairs {
		was := p.health.advantage
		p.health.advantage = noAdvantage
		if !p.responding(now) {
			continue
		}
		supporters++
		p.health.advantage = s.advantageOf(now, &p.health)
		if p.health.advantage != noAdvantage {
			healthierPeers++
		}
		wake = wake || p.health.advantage > was
	}
	h.healthierPeers = healthierPeers
	h.outlier = healthierPeers >= 2 && healthierPeers > supporters/2
	// A peer can start accepting leaderships again without a change in its disk's health, so also
	// check once per second.
	if wake || healthierPeers > 0 && now/kv.Instant(time.Second) != s.jitter.tickedAt/kv.Instant(time.Second) {
		for _, g := range s.groups {
			if g.status.role == Leader && g.shouldYield() {
				g.wake()
			}
		}
	}
}

// advantageOf returns the reason, if any, why a responding peer would be a better leader. The order
// of the cases matters, and an empty case rules out those below it. For example, a peer whose own
// write is pending unusually long is no cure for a stalled write here, but it is still better than
// a full disk.
func (s *Set) advantageOf(now kv.Instant, p *peerHealth) advantage {
	own, peer := &s.health.disk, &p.report.Disk
	if own.Median <= max(slowMin, slowFactor*peer.Median) {
		p.slowerSince = 0
	} else if p.slowerSince == 0 {
		p.slowerSince = max(now, 1)
	}
	switch {
	case p.report.Blocked, p.report.Stopping:
	case s.health.diskBlocked:
		return workingDisk
	case peer.Pending > max(peerPendingMax, 2*peer.Median):
	case s.stalled(own, peer):
		return workingDisk
	case s.reach.score.outranks(p.report.Reach): // it would hand the leadership back (L118)
	case p.slowerSince != 0 && now >= p.slowerSince.Add(slowFor):
		return fasterDisk
	}
	return noAdvantage
}

// healthOf returns the recorded health of another replica's node.
func (g *Group) healthOf(id kv.ReplicaID) peerHealth {
	if p := g.set.support.pair(g.nodeOf(id)); p != nil {
		return p.health
	}
	return peerHealth{}
}

// quorumAdvantage returns the reason, if any, why the other voters would lead better than this
// replica (L84). A quorum of them must be healthier, because a successor cannot commit alone. A
// leader with a full disk is the exception and yields to any single voter: it rejects all writes
// itself, but it may still be able to acknowledge another leader's writes.
func (g *Group) quorumAdvantage() advantage {
	if g.set.health.healthierPeers == 0 {
		return noAdvantage
	}
	better, working, rested := 0, 0, false
	for _, id := range g.conf.Voters {
		p := g.healthOf(kv.ReplicaID(id))
		if p.advantage == noAdvantage {
			continue
		}
		better++
		rested = rested || !p.report.Resting
		if p.advantage == workingDisk {
			working++
		}
	}
	switch quorum := len(g.conf.Voters)/2 + 1; {
	case working >= quorum, working > 0 && g.set.health.diskBlocked:
		return workingDisk
	case better >= quorum && rested:
		// At least one healthier voter must accept leaderships. If all of them are resting
		// (declining leaderships), earlier transfers did not help (L85).
		return fasterDisk
	}
	return noAdvantage
}

// shouldYield reports whether this leader should give up its leadership for health reasons.
func (g *Group) shouldYield() bool {
	return g.set.health.loopStalled || g.quorumAdvantage() != noAdvantage || g.tooLossy(g.replica)
}

// whyYield returns the reason for a transfer, for the operator log. The text is the same for all
// groups within a tick, so that the log can aggregate them.
func (g *Group) whyYield() string {
	switch h := &g.set.health; {
	case h.loopStalled:
		return "an event loop of this node is stalled"
	case h.diskBlocked:
		return "the disk is full"
	case g.quorumAdvantage() == workingDisk:
		return "a disk write is stalled on this node but not on other nodes"
	case g.tooLossy(g.replica):
		return "the links between this node and most others lose packets"
	default:
		return fmt.Sprintf("a disk sync takes %s, much longer than on other nodes",
			h.disk.Median.Round(10*time.Millisecond))
	}
}

// rest starts or extends the period in which the node asks not to be given leaderships (L85). The
// period doubles only if the trouble returns within one period after a rest has ended. Calls during
// a rest merely restart it, because a single stall makes every leader of the node yield.
func (h *ownHealth) rest(now kv.Instant) {
	switch {
	case now < h.restUntil:
	case h.restUntil != 0 && now < h.restUntil.Add(restMin<<h.restDoublings):
		h.restDoublings = min(h.restDoublings+1, restDoublingsMax)
	default:
		h.restDoublings = 0
	}
	h.restUntil = now.Add(restMin << h.restDoublings)
}

// restingVoters counts the other voters whose nodes ask not to be given leaderships.
func (g *Group) restingVoters() (n int) {
	for _, id := range g.conf.Voters {
		if g.healthOf(kv.ReplicaID(id)).report.Resting {
			n++
		}
	}
	return n
}

// diskSlack returns the extra time that a round of votes or appends needs at current disk latencies
// (L86). It allows for two writes, the one already in flight and the round's own, on this node's
// disk or on the disks of the fastest quorum, whichever is slower. It returns 0 if the disks are
// fast.
func (g *Group) diskSlack() time.Duration {
	var buf [8]time.Duration
	peers, s := buf[:0], g.set
	reportedSince := s.env.Now().Add(-s.params.SupportDuration - s.jitter.grace)
	for _, id := range g.conf.Voters {
		if p := g.healthOf(kv.ReplicaID(id)); p.reportedAt != 0 && p.reportedAt > reportedSince {
			peers = append(peers, p.report.Disk.Recent)
		}
	}
	slices.Sort(peers)
	recent := s.health.disk.Recent
	// Besides this replica, a quorum needs half of the voters, rounded down. The slowest of those
	// sets the pace.
	if needed := min(len(g.conf.Voters)/2, len(peers)); needed > 0 {
		recent = max(recent, peers[needed-1])
	}
	if recent < slowMin {
		return 0
	}
	return 2 * recent
}

// Slack returns the extra time to allow for a request that waits for a commit on another node
// (L86, L120). It is close to 0 in a healthy cluster within one region.
func (s *Set) Slack() time.Duration {
	now, recent := s.env.Now(), s.health.disk.Recent
	for _, p := range s.support.pairs {
		if p.responding(now) {
			recent = max(recent, p.health.report.Disk.Recent)
		}
	}
	return min(2*recent, stallMax) + s.jitter.grace + 2*s.farthest
}
