package replication

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
)

// This file computes the grace period: how long followers keep waiting for an unresponsive leader
// after the promise to its node has expired (L87). When CPUs are starved or the network delays all
// messages, a new leader would be just as slow.

const (
	// The grace period is graceFactor times the heartbeat delay that was reached in latenessRepeats
	// of the last latenessSeconds seconds. The factor is large because only delays that nearly
	// ended a promise are measured, whereas the grace period has to cover the longer delays in the
	// tail of the distribution.
	graceFactor     = 10
	graceMax        = 3 * time.Second
	latenessSeconds = 30
	latenessRepeats = 3
)

// arrivals records how regularly the heartbeats of another node arrive.
type arrivals struct {
	last     kv.Instant
	lateness delay.Window
	lost     bool // the connection broke after the last heartbeat
}

// jitter summarizes how regularly this loop runs and receives heartbeats from its peers.
type jitter struct {
	grace       time.Duration
	tickedAt    kv.Instant
	listenUntil kv.Instant // end of the wait for peers' heartbeats after this loop was paused
}

// lateAfter returns the longest normal gap between two heartbeats or two ticks.
func (p *Params) lateAfter() time.Duration { return 2 * p.HeartbeatInterval }

// arrived records the arrival of a heartbeat. A gap long enough to end a promise is not counted: it
// suggests a freeze or a restart, and failover must stay fast however often those happen.
func (a *arrivals) arrived(now kv.Instant, p *Params) {
	if gap := time.Duration(now - a.last); a.last != 0 && gap > p.lateAfter() && gap < p.SupportDuration {
		a.lateness.Add(now, gap-p.lateAfter())
	}
	a.last = now
	a.lost = false
}

// Overdue reports whether another node's heartbeat is late, or the connection to it has broken.
// Elections are then likely in the partitions that the node leads.
func (s *Set) Overdue(node kv.NodeID) bool {
	p := s.support.pair(node)
	return p != nil && p.active && (p.arrivals.lost || s.env.Now() > p.arrivals.last.Add(s.params.lateAfter()))
}

// notePause detects that this loop has not run for a while. The absence of heartbeats during such a
// pause is no evidence that the peers have failed.
func (s *Set) notePause(now kv.Instant) {
	j := &s.jitter
	if gap := time.Duration(now - j.tickedAt); j.tickedAt != 0 && gap > s.params.lateAfter() {
		j.listenUntil = now.Add(min(gap, s.params.SupportDuration))
	}
}

// measureGrace derives the grace period from the heartbeat delays of the median peer. A single slow
// peer causes no grace period, because replacing it as leader does help.
func (s *Set) measureGrace(now kv.Instant) {
	var buf [8]time.Duration
	late := buf[:0]
	for _, p := range s.support.pairs {
		if a := &p.arrivals; a.last != 0 && now < a.last.Add(s.params.SupportDuration+graceMax) {
			late = append(late, a.lateness.Longest(now, latenessSeconds, latenessRepeats))
		}
	}
	s.jitter.grace = 0
	if len(late) > 0 {
		slices.Sort(late)
		s.jitter.grace = min(graceFactor*late[(len(late)-1)/2], graceMax)
	}
}

// silentLeader identifies the process that was leading a group when the promise to it expired.
type silentLeader struct {
	node        kv.NodeID
	incarnation uint64
}

// graceFor returns when to campaign against an unresponsive leader. planned is the time that would
// apply without a grace period.
func (s *Set) graceFor(l silentLeader, planned kv.Instant) kv.Instant {
	p := s.support.pair(l.node)
	if p == nil || p.arrivals.lost || p.theirIncarnation != l.incarnation {
		return planned // the leader's process has most likely terminated
	}
	due, resumed := planned.Add(s.jitter.grace), planned.Add(s.jitter.grace+s.params.SupportDuration)
	if p.active {
		// The node is sending heartbeats again, and the leader's next Raft heartbeat will keep this
		// replica from campaigning.
		return resumed
	}
	// If this loop was paused, the leader's heartbeats may still be on their way, so listen for
	// them first. The wait ends at resumed, so that repeated pauses cannot postpone the election
	// forever.
	return max(due, min(s.jitter.listenUntil, resumed))
}
