package core

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file keeps cluster time, the clock on which the oracle bases timestamps
// (docs/design/time.md).
//
// Cluster time advances with the monotonic clock of the core's leader, and is corrected by the wall
// clocks of the voters. The other members of the core keep a copy, so cluster time survives a
// change of leader. It is lost only when no running node has a copy.
//
// Invariant: the order of timestamps does not depend on anything in this file.

// clock holds one node's clock readings and its copy of cluster time. It survives leadership
// changes, but not a restart.
type clock struct {
	readings
	cluster clusterClock
	// granted is the offset from the monotonic clock of the last timestamp that this node received,
	// in ms. It is valid if hasGranted is set.
	granted    int64
	hasGranted bool
}

// clusterClock is the state of cluster time as a leader last updated it.
type clusterClock struct {
	term      kv.Term // term of that leader; 0 if cluster time is unknown
	updatedAt kv.Instant
	// offset converts the monotonic clock to cluster time, excluding the recorded forward steps of
	// cluster time. Steps are replicated through the log, so each is counted exactly once,
	// whichever copy of the clock a new leader starts from.
	offset int64
	trust  trust
	jump   int64      // ms by which most wall clocks are ahead of cluster time; 0 if they agree
	jumpAt kv.Instant // when the current jump was first observed
}

// trust is the degree to which the wall clocks confirm cluster time. The values are part of the
// peer protocol.
type trust uint8

const (
	timeGuessed    trust = 0 // no majority has confirmed a time since cluster time was lost
	timeUnverified trust = 1 // the wall clocks contradict cluster time
	timeVerified   trust = 2
)

const (
	// jumpWait is how long a jump of the majority of the wall clocks must persist before cluster
	// time follows it. Timestamps cannot go back, so following a wrong jump cannot be undone.
	jumpWait = 5 * time.Minute
	// slowdown sets the rate of a backward correction: while cluster time is ahead of the
	// majority's time, it runs slow by 1/slowdown.
	slowdown = 10
	// monotonicError bounds the rate error of a monotonic clock to 1/monotonicError (rule L3:
	// clocks may be off by 1%).
	monotonicError = 100
	// boundLeadMax is how far, in ms, the stored upper bound on timestamps may be ahead of cluster
	// time on a new leader. Until the clock catches up, only the counter of the timestamps
	// advances. A larger lead would delay the expiry of keys for too long, so the leader sets
	// cluster time forward instead.
	boundLeadMax = 15_000
	// unrecordedLeadMax is the lead, in ms, that a bound may have gained without a record of cluster
	// time. Releases before 0.3.0 raised it by 3 s at each election, and nodes that stopped together
	// passed the leadership around dozens of times. A larger lead means that the wall clocks are
	// behind, and extending all TTLs by it could keep their keys for years.
	unrecordedLeadMax = 10 * 60_000
)

// Granted records that this node received timestamp t at the given time of its monotonic clock.
func (m *Machine) Granted(at kv.Instant, t kv.Timestamp) {
	m.clock.granted = t.UnixMillis() - millis(at)
	m.clock.hasGranted = true
}

// clusterMillis returns cluster time in ms since the Unix epoch. Cluster time must be established,
// and the applied state must be up to date.
func (m *Machine) clusterMillis() int64 {
	return millis(m.clock.now) + m.clock.cluster.offset + m.state.time.stepped + m.state.time.outages
}

func (m *Machine) setClusterMillis(t int64) { m.clock.cluster.offset += t - m.clusterMillis() }

// startClock starts cluster time on a new leader, so that it can grant timestamps before the next
// tick.
func (m *Machine) startClock() {
	if c := m.clock; c.cluster.term == 0 {
		c.queryAt = c.now
		m.queryClocks()
	}
	m.keepTime()
}

// keepTime updates cluster time on the leader, and serves the waiting timestamp requests.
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
	if !o.running {
		m.reachBound()
	}
	m.correct(walls, voters)
	o.clock = min(max(m.clusterMillis(), 1), wallMax)
	o.clockAt = c.now
	if !o.running {
		o.start(c.cluster.trust == timeVerified)
		if m.opts.NoEarlierClients {
			m.lead.holds.since = 0
			m.opts.NoEarlierClients = false
		} else if !m.lead.time.founder { // a new cluster has no open snapshots to protect from GC
			m.lead.holds.restart(o.now())
		}
	}
	m.recordTrust()
	m.grantWaiting()
}

// reachBound moves cluster time up to an inherited bound that is far ahead, because timestamps cannot
// return below it. correct then treats the wall clocks as a backward jump (rule T5).
func (m *Machine) reachBound() {
	lead := m.lead.oracle.last.UnixMillis() - m.clusterMillis()
	if lead <= boundLeadMax {
		return
	}
	by := lead - windowUsualMax // no further than the previous leader's clock was
	if !m.state.time.exists && lead <= unrecordedLeadMax {
		// An old release's elections have probably put the bound there, so the difference must not count
		// toward TTLs. The step delays the record of a guess (rule T15), but a recovered core has a
		// single voter and never guesses, and an old store is below the version of that record.
		m.proposeTime(recordTime{Step: by, Unverified: kv.TimeRange{From: 1}})
		return
	}
	// The wall clocks were set back during an outage, so the bound shows time that has passed. Or a
	// recovery has raised it, and recorded that step itself.
	m.setClusterMillis(m.clusterMillis() + by)
	m.clock.cluster.trust = min(m.clock.cluster.trust, timeUnverified)
}

// establish sets cluster time, when no node has a copy of it, to the time of the majority of the
// wall clocks (rule T2), or to a guess if no majority agrees. It returns false if the leader should
// wait for more clock readings.
func (m *Machine) establish(walls []int64, voters int) bool {
	c := m.clock
	at, agreed := majorityTime(walls, voters)
	if !agreed {
		// The voters that elected this leader are running, so their readings take only a round trip.
		if len(walls) < voters && time.Duration(m.lead.env.listened) < 2*roundTripMax {
			return false
		}
		at = m.guess(walls)
	}
	c.cluster = clusterClock{term: m.lead.env.term, updatedAt: c.now}
	if agreed {
		c.cluster.trust = timeVerified
	}
	m.setClusterMillis(at)
	m.resumeInDoubt()
	return true
}

// guess returns the earliest wall clock that is consistent with the stored upper bound on
// timestamps. A time that is too early is the safer error: it can be corrected later, and expires
// no keys.
func (m *Machine) guess(walls []int64) int64 {
	c := m.clock
	at, _ := m.wallOf(m.opts.Self)
	floor := m.state.bound.UnixMillis() - boundLeadMax
	for _, wall := range walls {
		if wall >= floor && (wall < at || at < floor) {
			at = wall
		}
	}
	// A timestamp that this process has received, advanced by the monotonic clock, does not depend
	// on any wall clock. It prevails over a wall clock that is far ahead of it.
	if granted := millis(c.now) + c.granted; c.hasGranted && at > granted+boundLeadMax {
		return granted
	}
	return at
}

// correct compares cluster time with the wall clocks. It follows drift immediately (rule T4), and a
// jump only after jumpWait (rule T5).
func (m *Machine) correct(walls []int64, voters int) {
	c, k := m.clock, &m.clock.cluster
	elapsed := millis(c.now) - millis(k.updatedAt)
	k.term = m.lead.env.term
	k.updatedAt = c.now
	// elapsed is about a tick while one leader keeps the time. After an election it includes the
	// time without a leader, in which nothing corrected the drift of the monotonic clock.
	now, tolerance := m.clusterMillis(), driftMax+elapsed/monotonicError
	at, agreed := majorityTime(walls, voters)
	ahead := at - now
	if agreed && ahead >= -tolerance && ahead <= max(tolerance, m.opts.ClockJumpMax.Milliseconds()) {
		m.setClusterMillis(at)
		k.trust = timeVerified
		k.jump = 0
		return
	}
	at, claimed := m.claimedTime(walls, voters)
	if !claimed {
		m.holdOver(walls, tolerance)
		return
	}
	ahead = at - now
	switch {
	case k.trust == timeGuessed && !m.doubts(at, now): // a guess follows the majority without waiting
		k.jumpAt = c.now.Add(-jumpWait)
	case k.jump == 0 || abs(ahead-k.jump) > tolerance+elapsed/slowdown:
		// This is a new jump, so the wait starts over. A backward correction itself changes the
		// difference by elapsed/slowdown, and must not be mistaken for one.
		k.jumpAt = c.now
	}
	if !m.guessing() || ahead < 0 { // a guess lasts until its step is applied
		k.trust = timeUnverified
	}
	k.jump = ahead
	switch {
	case c.now < k.jumpAt.Add(jumpWait):
	case ahead > 0:
		m.stepForward(ahead)
	default:
		// Updates can be a few ms apart, and elapsed/slowdown would then round to 0 each time.
		// Dividing the two instants instead carries the remainder over to the next update.
		k.offset -= min(millis(c.now)/slowdown-(millis(c.now)-elapsed)/slowdown, -ahead)
	}
}

// holdOver keeps time while no majority of the wall clocks agrees. The clocks that still confirm
// cluster time correct the drift of the monotonic clock, but they cannot change an unverified time
// to verified.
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
