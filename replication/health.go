package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
)

// This file decides when a leader should make way for a healthier node (L9, L83 to L85).
//
// Invariant: health decides when a handover or an election starts. It never shortens or extends a
// promise or a lease.

// Health is a node's report on itself, which it sends to all other nodes (L83).
type Health struct {
	Disk delay.Times
	// Blocked is set while the node cannot lead: its disk is full, or an event loop is stalled.
	Blocked bool
	// Resting is set while the node should not be given leaderships: it is slower than most of its
	// peers, it had to hand over lately, or its heartbeats are irregular (L85).
	Resting bool
	// Room is how many bytes of new data the node's disks can take, if RoomKnown. The Set ignores it.
	Room      int64
	RoomKnown bool
}

// HealthEnv is an Env that carries health reports. With any other Env the Set sends none.
type HealthEnv interface {
	Env
	SendHealth(to kv.NodeID, h Health)
}

const (
	// A write counts as stalled after twice the worst delay of a peer, within these bounds. Below
	// the minimum a handover would take as long as the wait.
	stallMin = 300 * time.Millisecond
	stallMax = 5 * time.Second
	// A peer whose own write has been in flight for this long may be stalling as well. It is well
	// below stallMin, because the peer's report is up to a heartbeat old.
	peerPendingMax = stallMin / 3

	// A disk is slower than a peer's if its median sync has been above slowMin and slowFactor times
	// the peer's for slowFor.
	slowMin    = 20 * time.Millisecond
	slowFactor = 4
	slowFor    = 2 * time.Second

	// After a handover a node rests for restMin. The time doubles with each repeat.
	restMin          = 30 * time.Second
	restDoublingsMax = 4
)

// advantage says why a peer would be a better leader than this node.
type advantage uint8

const (
	noAdvantage advantage = iota
	fasterDisk            // this node's disk works, but is much slower than the peer's
	workingDisk           // this node's disk is stalled or full, and the peer's is not
)

// peerHealth is what this loop knows about the health of another node. A node that has sent no
// report, because it runs an older release, counts as healthy.
type peerHealth struct {
	report      Health
	reportedAt  kv.Instant
	slowerSince kv.Instant // when this node's disk became much slower than the peer's; 0 if it is not
	advantage   advantage
}

// ownHealth is the health of this node.
type ownHealth struct {
	disk           delay.Times
	diskBlocked    bool
	stalledSince   kv.Instant // when another loop of this node stopped turning; 0 if all turn
	loopStalled    bool       // that has lasted for longer than the grace period
	healthierPeers int        // the number of peers with an advantage
	outlier        bool       // most peers, and at least two, have an advantage
	restUntil      kv.Instant
	restDoublings  int // doublings of the current rest
}

// DiskTimes passes in the current figures of the node's log. Call it before each Tick.
func (s *Set) DiskTimes(t delay.Times) { s.health.disk = t }

// DiskSlow reports that the node's disk takes no writes at all, or that it does again (L9).
func (s *Set) DiskSlow(slow bool) { s.health.diskBlocked = slow }

// LoopStalled tells loop 0 that another loop of this node hangs, or that all loops run again (L9).
// The node stops requesting support, which frees the followers of the stalled loop. The leaders of
// loop 0 could keep their followers without ever having a lease again, so they hand over; without
// a lease the core would grant no timestamps. Leaders of other loops continue without leases, or
// are replaced.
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
	p.report, p.reportedAt = h, s.env.Now()
}

// Health returns this node's report.
func (s *Set) Health() Health {
	h := &s.health
	return Health{
		Disk: h.disk, Blocked: h.diskBlocked || h.loopStalled,
		Resting: h.outlier || s.env.Now() < h.restUntil || s.jitter.grace > 0,
	}
}

// DiskDegraded reports whether the disk has been slow for long enough to tell an operator.
func (s *Set) DiskDegraded() bool {
	d := &s.health.disk
	return d.Pending > slowFor || d.Median > stallMin || s.health.outlier && d.Median > slowMin
}

// sendHealth sends this node's report to all peers.
func (s *Set) sendHealth() {
	if env, ok := s.env.(HealthEnv); ok {
		h := s.Health()
		for _, p := range s.support.pairs {
			env.SendHealth(p.node, h)
		}
	}
}

// stalled reports whether one disk's write in flight takes much longer than another disk's may.
func (s *Set) stalled(disk, other *delay.Times) bool {
	return disk.Pending > min(max(2*other.Worst, stallMin)+s.jitter.grace, stallMax)
}

// compareHealth updates the advantage of each peer, and wakes the leaders if one has grown: their
// next tick decides whether to hand over.
func (s *Set) compareHealth(now kv.Instant) {
	h := &s.health
	stalled := h.stalledSince != 0 && now >= h.stalledSince.Add(s.jitter.grace)
	wake := stalled && !h.loopStalled
	h.loopStalled = stalled
	healthierPeers, heard := 0, 0
	for _, p := range s.support.pairs {
		was := p.health.advantage
		p.health.advantage = noAdvantage
		if !p.promising() {
			continue
		}
		heard++
		if p.health.advantage = s.advantageOf(now, &p.health); p.health.advantage != noAdvantage {
			healthierPeers++
		}
		wake = wake || p.health.advantage > was
	}
	h.healthierPeers, h.outlier = healthierPeers, healthierPeers >= 2 && healthierPeers > heard/2
	// A peer's rest ends without a change of its advantage, so look again once a second.
	if wake || healthierPeers > 0 && now/kv.Instant(time.Second) != s.jitter.tickedAt/kv.Instant(time.Second) {
		for _, g := range s.groups {
			if g.last.role == Leader && g.shouldYield() {
				g.wake()
			}
		}
	}
}

func (s *Set) advantageOf(now kv.Instant, p *peerHealth) advantage {
	own, peer := &s.health.disk, &p.report.Disk
	if own.Median <= max(slowMin, slowFactor*peer.Median) {
		p.slowerSince = 0
	} else if p.slowerSince == 0 {
		p.slowerSince = max(now, 1)
	}
	switch {
	case p.report.Blocked:
	case s.health.diskBlocked:
		return workingDisk
	case peer.Pending > max(peerPendingMax, 2*peer.Median):
	case s.stalled(own, peer):
		return workingDisk
	case p.slowerSince != 0 && now >= p.slowerSince.Add(slowFor):
		return fasterDisk
	}
	return noAdvantage
}

// healthOf returns what is known about the node of another replica.
func (g *Group) healthOf(id kv.ReplicaID) peerHealth {
	if p := g.set.support.pair(g.nodeOf(id)); p != nil {
		return p.health
	}
	return peerHealth{}
}

// outdone returns the advantage that the other voters have over this replica (L84). It takes a
// quorum of them, because a successor cannot commit alone. A full disk yields to any single voter:
// it refuses all writes, while it may still acknowledge those of another leader.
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
	case better >= quorum && rested: // L85: if all of them rest, earlier handovers did not help
		return fasterDisk
	}
	return noAdvantage
}

// shouldYield reports whether this leader should hand over.
func (g *Group) shouldYield() bool {
	return g.set.health.loopStalled || g.quorumAdvantage() != noAdvantage
}

// whyYield explains a handover to the operator. The text is the same for all groups of a tick, so
// that the log can sum them up.
func (g *Group) whyYield() string {
	switch h := &g.set.health; {
	case h.loopStalled:
		return "an event loop of this node is stalled"
	case h.diskBlocked:
		return "the disk is full"
	case g.quorumAdvantage() == workingDisk:
		return "a write to the disk is stalled, and the disks of other nodes are not"
	default:
		return fmt.Sprintf("a sync takes %s, much longer than on other nodes", h.disk.Median.Round(10*time.Millisecond))
	}
}

// yield hands the leadership over because of a fault of this node, which then rests (L85).
func (g *Group) yield(why string) {
	if len(g.conf.Voters) == 1 && !g.joint() {
		return
	}
	h, now := &g.set.health, g.set.env.Now()
	switch {
	case now < h.restUntil:
	case h.restUntil != 0 && now < h.restUntil.Add(restMin<<h.restDoublings):
		h.restDoublings = min(h.restDoublings+1, restDoublingsMax)
	default:
		h.restDoublings = 0
	}
	h.restUntil = now.Add(restMin << h.restDoublings)
	g.lead.why = why
	g.HandOver()
}

// restingVoters counts the other voters whose nodes are resting.
func (g *Group) restingVoters() (n int) {
	for _, id := range g.conf.Voters {
		if g.healthOf(kv.ReplicaID(id)).report.Resting {
			n++
		}
	}
	return n
}

// diskSlack returns the extra time that a round of votes or appends needs on today's disks (L86).
// That is two writes, the one in flight and its own, on this node's disk and on those of the
// fastest quorum. It is 0 on fast disks.
func (g *Group) diskSlack() time.Duration {
	var buf [8]time.Duration
	peers, s := buf[:0], g.set
	heardSince := s.env.Now().Add(-s.params.SupportDuration - s.jitter.grace)
	for _, id := range g.conf.Voters {
		if p := g.healthOf(kv.ReplicaID(id)); p.reportedAt != 0 && p.reportedAt > heardSince {
			peers = append(peers, p.report.Disk.Recent)
		}
	}
	slices.Sort(peers)
	recent := s.health.disk.Recent
	if needed := min(len(g.conf.Voters)/2, len(peers)); needed > 0 {
		recent = max(recent, peers[needed-1])
	}
	if recent < slowMin {
		return 0
	}
	return 2 * recent
}

// Slack returns the extra time that a request to another node may need, if that request waits for
// a commit there (L86). It is 0 in a calm cluster.
func (s *Set) Slack() time.Duration {
	recent := s.health.disk.Recent
	for _, p := range s.support.pairs {
		if p.promising() {
			recent = max(recent, p.health.report.Disk.Recent)
		}
	}
	return min(2*recent, stallMax) + s.jitter.grace
}
