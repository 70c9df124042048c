package core

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file keeps cluster time, the clock from which the oracle draws (docs/design/time.md).
//
// Cluster time runs on the monotonic clock of the core's leader, and the wall clocks of the voters
// correct it. The other members of the core copy it, so it survives a change of leader and ends
// only when no running node has it.
//
// Invariant: the order of timestamps depends on nothing in this file.

// clock is one node's knowledge of time. It outlives leaderships, but not the process.
type clock struct {
	sink ClockSink // nil: this node's wall clock is the only one
	readings
	cluster clusterClock
	// granted is the offset of the newest timestamp that this node received, if hasGranted. It is
	// the only trace of cluster time that a leader of an older release leaves.
	granted    int64
	hasGranted bool
}

// course is cluster time as a leader last kept it.
type clusterClock struct {
	term      kv.Term // of that leader; 0: cluster time is not known
	updatedAt kv.Instant
	// offset is from the monotonic clock to cluster time without its recorded steps. Steps come
	// through the log, so each counts exactly once, whichever copy a new leader has.
	offset int64
	trust  trust
	jump   int64      // ms by which the majority is ahead of cluster time; 0: it agrees
	jumpAt kv.Instant // since when it has been
}

// trust says what the wall clocks have confirmed. Numbers cross the wire.
type trust uint8

const (
	timeGuessed    trust = 0 // no majority has agreed on any time since the outage
	timeUnverified trust = 1 // the wall clocks contradict cluster time
	timeVerified   trust = 2
)

const (
	// jumpWait is how long the majority must keep a jump before cluster time follows it. Timestamps
	// cannot go back, so following a wrong jump cannot be undone.
	jumpWait = 5 * time.Minute
	// While cluster time is ahead of the majority, it loses one part in slowdown.
	slowdown = 10
	// monotonicError: a monotonic clock may be wrong by one part in so many (rule L3).
	monotonicError = 100
	// standstillMax is the largest lead of the bound, in ms, that the clock is left to make up while
	// timestamps only count on. With more, keys would not expire for too long.
	boundLeadMax = 15_000
)

// Granted tells a machine that its node received a timestamp at some time.
func (m *Machine) Granted(at kv.Instant, t kv.Timestamp) {
	m.clock.granted, m.clock.hasGranted = t.UnixMillis()-millis(at), true
}

// clusterMillis returns cluster time. The course must be known, and the state up to date.
func (m *Machine) clusterMillis() int64 {
	return millis(m.clock.now) + m.clock.cluster.offset + m.state.time.stepped
}

func (m *Machine) setClusterMillis(t int64) { m.clock.cluster.offset += t - m.clusterMillis() }

// startClock lets a new leader grant without waiting for a tick.
func (m *Machine) startClock() {
	if c := m.clock; c.cluster.term == 0 {
		c.queryAt = c.now
		m.queryClocks()
	}
	m.keepTime()
}

// keepTime brings cluster time up to date on the leader, and lets the oracle go on.
func (m *Machine) keepTime() {
	c, o := m.clock, m.lead.oracle
	if !c.ticked || m.state.cluster == nil {
		return
	}
	var buf [CoreVotersMax + 1]int64
	walls, voters := m.voterClocks(buf[:0])
	if c.cluster.term == 0 && !m.establish(walls, voters) {
		return
	}
	if last := o.last.UnixMillis(); !o.running && last > m.clusterMillis()+boundLeadMax {
		m.setClusterMillis(last - windowUsualMax) // no later than the previous leader's clock
		c.cluster.trust = min(c.cluster.trust, timeUnverified)
	}
	m.correct(walls, voters)
	o.clock, o.clockAt = min(max(m.clusterMillis(), 1), wallMax), c.now
	if !o.running {
		o.start(c.cluster.trust == timeVerified && m.state.version >= kv.VersionClocks)
		if !m.lead.time.founder { // else no snapshot exists
			m.lead.holds.restart(o.now())
		}
	}
	m.recordTrust()
	m.serve()
}

// establish sets cluster time after an outage (rule T2). It returns false if it is too early to.
func (m *Machine) establish(walls []int64, voters int) bool {
	c := m.clock
	at, agreed := majorityTime(walls, voters)
	if !agreed {
		if len(walls) < voters && time.Duration(m.lead.env.listened) < m.agreementWait() {
			return false
		}
		at = m.guess(walls)
	}
	c.cluster = clusterClock{term: m.lead.env.term, updatedAt: c.now}
	if agreed {
		c.cluster.trust = timeVerified
	}
	m.setClusterMillis(at)
	return true
}

// agreementWait returns how long a leader waits for more clocks. The voters that elected it are
// running, so one round trip is enough unless a clock is wrong. Older releases never answer.
func (m *Machine) agreementWait() time.Duration {
	switch {
	case m.state.version >= kv.VersionClocks:
		return 2 * roundTripMax
	case m.clock.hasGranted: // a failover, which must not wait
		return 0
	}
	return queryAgainAfter
}

// guess returns the earliest clock that the stored bound does not refute. A time that is too early
// can be corrected later, and ends no TTL.
func (m *Machine) guess(walls []int64) int64 {
	c := m.clock
	at, _ := m.wallOf(m.opts.Self)
	floor := m.state.bound.UnixMillis() - boundLeadMax
	for _, wall := range walls {
		if wall >= floor && (wall < at || at < floor) {
			at = wall
		}
	}
	if granted := millis(c.now) + c.granted; c.hasGranted && at > granted+boundLeadMax {
		return granted
	}
	return at
}

// correct compares cluster time with the wall clocks (rules T4 and T5).
func (m *Machine) correct(walls []int64, voters int) {
	c, k := m.clock, &m.clock.cluster
	elapsed := millis(c.now) - millis(k.updatedAt)
	k.term, k.updatedAt = m.lead.env.term, c.now
	now, tolerance := m.clusterMillis(), driftMax+elapsed/monotonicError
	at, agreed := majorityTime(walls, voters)
	ahead := at - now
	if agreed && ahead >= -tolerance && ahead <= max(tolerance, m.opts.ClockJumpMax.Milliseconds()) {
		m.setClusterMillis(at)
		k.trust, k.jump = timeVerified, 0
		return
	}
	if !agreed {
		m.holdOver(walls, tolerance)
		return
	}
	switch {
	case k.trust == timeGuessed: // there is no earlier agreement to protect
		k.jumpAt = c.now.Add(-jumpWait)
	case k.jump == 0 || abs(ahead-k.jump) > tolerance+elapsed/slowdown:
		k.jumpAt = c.now
	}
	k.trust, k.jump = timeUnverified, ahead
	switch {
	case c.now < k.jumpAt.Add(jumpWait):
	case ahead > 0:
		m.stepForward(ahead)
	default:
		k.offset -= min(millis(c.now)/slowdown-(millis(c.now)-elapsed)/slowdown, -ahead)
	}
}

// holdOver keeps time while no majority agrees. The clocks that still confirm cluster time correct
// the drift of the monotonic clock; they cannot make an unverified time verified.
func (m *Machine) holdOver(walls []int64, tolerance int64) {
	k, now := &m.clock.cluster, m.clusterMillis()
	for len(walls) > 0 && walls[0] < now-tolerance {
		walls = walls[1:]
	}
	for len(walls) > 0 && walls[len(walls)-1] > now+tolerance {
		walls = walls[:len(walls)-1]
	}
	if len(walls) == 0 {
		k.trust = min(k.trust, timeUnverified)
	} else if k.jump == 0 {
		m.setClusterMillis(median(walls))
	}
}
