package replication

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
)

// This file decides how long a silent node is waited for after its promise has lapsed (L87). When
// CPUs are starved or the network delays all messages, the next leader would be just as late.

const (
	// The grace period is graceFactor times the lateness that heartbeats have reached in
	// latenessRepeats of the last latenessSeconds. The factor is large because only near misses
	// are counted, and the delays to be bridged are the tail beyond them.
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

// jitter sums up how regularly this loop runs and hears its peers.
type jitter struct {
	grace       time.Duration
	tickedAt    kv.Instant
	listenUntil kv.Instant // this loop was paused, and hears out its peers until then
}

// lateAfter is the gap between two heartbeats, or two ticks, that a calm node does not exceed.
func (p *Params) lateAfter() time.Duration { return 2 * p.HeartbeatInterval }

// arrived records a heartbeat. A gap that ended a promise is not counted: it looks like a freeze or
// a restart, and failover must stay fast however often those happen.
func (a *arrivals) arrived(now kv.Instant, p *Params) {
	if gap := time.Duration(now - a.last); a.last != 0 && gap > p.lateAfter() && gap < p.SupportDuration {
		a.lateness.Add(now, gap-p.lateAfter())
	}
	a.last, a.lost = now, false
}

// notePause notices that this loop has not run for a while. The silence of its peers during that
// time says nothing about them.
func (s *Set) notePause(now kv.Instant) {
	j := &s.jitter
	if gap := time.Duration(now - j.tickedAt); j.tickedAt != 0 && gap > s.params.lateAfter() {
		j.listenUntil = now.Add(min(gap, s.params.SupportDuration))
	}
}

// measureGrace derives the grace period from the median peer. A single late peer earns none,
// because replacing it as a leader does help.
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

// silentLeader names the process whose promise lapsed while it led a group.
type silentLeader struct {
	node        kv.NodeID
	incarnation uint64
}

// graceFor returns when to campaign against a silent leader, given the time planned for a calm
// cluster.
func (s *Set) graceFor(l silentLeader, planned kv.Instant) kv.Instant {
	p := s.support.pair(l.node)
	if p == nil || p.arrivals.lost || p.theirIncarnation != l.incarnation {
		return planned // the process has most likely ended
	}
	due, resumed := planned.Add(s.jitter.grace), planned.Add(s.jitter.grace+s.params.SupportDuration)
	if p.active {
		return resumed // it is heard again, and its next Raft heartbeat binds this replica
	}
	return max(due, min(s.jitter.listenUntil, resumed))
}
