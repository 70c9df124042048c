package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file handles outages whose length is in doubt (rule T15). Wall clocks that are far ahead at a
// start look exactly like a long outage, and following them cannot be undone. Cluster time therefore
// continues from the stored bound, as a guess, until a time service has had time to correct them.

// lagUnknown is the lag of a start at which the wall clocks claim no time.
const lagUnknown = kv.TTLMax

// inDoubt reports whether the record has an outage of unknown length.
func (r *timeRecord) inDoubt() bool { return len(r.doubts) > 0 }

// addDoubt records a start at which the wall clocks are ahead by lag.
func (r *timeRecord) addDoubt(bound kv.Timestamp, lag time.Duration) {
	r.doubts = append(r.doubts, kv.TimeStep{Bound: bound, By: lag})
	if len(r.doubts) > timeStepsMax { // the first one stays, so that acceptedLag makes progress
		r.doubts[1].By = max(r.doubts[1].By, r.doubts[2].By)
		r.doubts = slices.Delete(r.doubts, 2, 3)
	}
}

// endDoubts records a step of cluster time that makes up for the outages in doubt. The TTLs from before
// them are not extended. Each later one is extended by the lag of the run that wrote it, which cannot have
// exceeded the present lag. That is step, unless a new run has just begun with newLag.
//
// A TTL is extended by the sum of the steps after its key's version, so negative steps can exempt
// the older keys. Suppose that one outage of an hour was recorded at the bound B. The list gets -1h
// at B and +1h at the present bound. For a key from before B they cancel out, so the outage counts
// toward its TTL. A key that was written during the doubt sees only the +1h.
func (r *timeRecord) endDoubts(bound kv.Timestamp, step, newLag time.Duration) {
	if newLag == 0 {
		r.doubts[len(r.doubts)-1].By = step
	}
	var extension time.Duration
	for _, d := range r.doubts {
		if lag := min(d.By, step+newLag); lag != extension {
			r.addStep(kv.TimeStep{Bound: d.Bound, By: extension - lag})
			extension = lag
		}
	}
	r.addStep(kv.TimeStep{Bound: bound, By: extension})
	r.outages += step.Milliseconds()
	r.doubts = nil
}

// guessing reports whether cluster time is a guess that the record must show as an outage in doubt.
func (m *Machine) guessing() bool {
	return m.clock.cluster.trust == timeGuessed && m.state.version >= kv.VersionSafeDefaults
}

// claimedTime returns the time of the majority of the wall clocks or else, while the leader is guessing,
// the earliest one. ok is false if there is neither.
func (m *Machine) claimedTime(walls []int64, voters int) (at int64, ok bool) {
	at, ok = majorityTime(walls, voters)
	if ok || !m.guessing() || len(walls) == 0 {
		return at, ok
	}
	return walls[0], m.doubts(walls[0], m.clusterMillis())
}

// lag returns the value for recordTime.Lag.
func (m *Machine) lag() int64 {
	if !m.guessing() {
		return 0
	}
	at, ok := m.claimedTime(m.voterClocks(nil))
	if !ok {
		return lagUnknown.Milliseconds()
	}
	return min(max(at-m.clusterMillis(), 1), lagUnknown.Milliseconds())
}

// doubts reports whether the wall clocks, which show at, are too far ahead of a known time to be
// followed immediately.
func (m *Machine) doubts(at, known int64) bool {
	trusted := max(kv.OutageTrustedMax, m.opts.ClockJumpMax)
	if m.state.version < kv.VersionSafeDefaults || at-known <= trusted.Milliseconds() {
		return false
	}
	own, _ := m.wallOf(m.opts.Self)
	// A time service vouches only for this node's clock, so it ends the doubt only if that clock
	// shows the claimed time.
	return abs(own-at) > driftMax || m.opts.ClockSynchronized == nil || !m.opts.ClockSynchronized()
}

// resumeInDoubt takes cluster time, which was just established, back to the stored bound if the outage
// is in doubt. It does so too if an earlier doubt is unresolved, because only a step resolves that.
func (m *Machine) resumeInDoubt() {
	r, at := &m.state.time, m.clusterMillis()
	// The bound ran ahead of cluster time. Resuming at the bound itself would count that lead as
	// elapsed time, and end TTLs early.
	known := m.state.bound.UnixMillis() - windowUsualMax
	if m.state.bound == 0 || at <= known || !r.inDoubt() && !m.doubts(at, known) {
		return
	}
	m.clock.cluster.trust = timeGuessed
	m.setClusterMillis(known)
	if r.inDoubt() { // the record precedes all timestamps of this run in the log
		step := m.acceptedLag(at)
		m.proposeTime(recordTime{Step: step, Lag: max(m.lag()-step, 1)})
	}
}

// acceptedLag returns how far a start at the given time follows the wall clocks without waiting. A program
// that embeds a node may never run for jumpWait. If an earlier run began that long ago, the clock has had
// time to be corrected, so the lag of that run is accepted.
func (m *Machine) acceptedLag(at int64) int64 {
	if !m.opts.NoEarlierClients {
		return 0
	}
	for _, d := range slices.Backward(m.state.time.doubts) {
		if d.By > kv.OutageTrustedMax && at >= d.Bound.UnixMillis()+(d.By+jumpWait).Milliseconds() {
			return min(d.By.Milliseconds(), at-m.clusterMillis())
		}
	}
	return 0
}
