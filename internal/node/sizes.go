package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// These constants decide when a replica gets its next pass (rule S19).
const (
	measureInterval = kv.Instant(time.Second)
	// A replica with at most smallVersions gets a pass after any change. It waits measurePerVersion
	// for each of its versions, up to measureIntervalMax.
	smallVersions      = 100_000
	measurePerVersion  = kv.Instant(5 * time.Millisecond)
	measureIntervalMax = kv.Instant(time.Minute)
	// Any replica gets a pass once the time since the last one, multiplied by the share that has
	// been written or has become collectable, reaches changedFor. That is 50 s for a tenth.
	changedFor = kv.Instant(5 * time.Second)
	// Small writes may have replaced large values. The bound on that share is usually far too high,
	// so it has this longer time. One write among a million similar versions waits for most of a
	// day.
	maybeChangedFor = kv.Instant(time.Minute)
	// A pass for a share of 1/neededShare or more costs a constant per write, and so is exempt from
	// the allowances below.
	neededShare = 5
	// The other passes of a loop examine this many versions per second, which is under 10% of a
	// CPU. Small and large replicas each have this allowance, so that the former never wait for the
	// latter.
	measureVersionsMax = 200_000
)

// sizes keeps account of the replicas' sizes, and schedules the passes that collect and count them.
type sizes struct {
	loop         *loop
	reports      *coreReports
	retention    *retention
	at           kv.Instant // time of the next check
	stale        []*replica // replicas that have changed since their last pass began
	small, large int64      // versions by which the passes that can wait have used up their allowances
}

// sizing is the account of one replica.
type sizing struct {
	// stored is the size of all versions. Applies add to it, and collection subtracts from it. It
	// is an estimate from the start of the replica until its first pass.
	stored  int64
	written mvcc.Tally // since the latest pass began
	logged  int64      // the same in bytes of the log, which include leases and locks

	stale  bool       // the replica is in sizes.stale
	urgent bool       // its next pass must not wait
	pass   *pass      // nil if none is running
	freed  int64      // bytes that it has deleted so far
	passed kv.Instant // when the last one ended

	known bool        // the replica has been counted since it started, or since its last probe
	found mvcc.Census // result of the last pass
	unversioned

	estimate estimate
}

// unversioned is the data that counts against quotas although it is not stored as versions of the
// keyspace: leases, and entries in the expiry index.
type unversioned struct {
	leaseBytes int64
	charged    bool // the expiry index entries were measured per keyspace, in charges
	charges    []core.Charge
}

// stored returns the size of all versions and leases in a replica.
func (r *replica) stored() int64 { return r.sizing.stored + r.sizing.leaseBytes }

// versions returns the number of versions in a replica at its last count or probe.
func (r *replica) versions() int64 { return r.applied.Keys + r.applied.Garbage }

// share returns the part of a replica that t makes up, by versions or by bytes.
func (r *replica) share(t mvcc.Tally) float64 {
	byVersions := float64(t.Versions) / float64(r.versions()+1)
	byBytes := float64(t.Bytes) / float64(r.applied.Bytes+r.sizing.found.OldBytes+1)
	return max(byVersions, byBytes)
}

// changed makes a replica a candidate for a pass.
func (m *sizes) changed(r *replica) {
	if !r.sizing.stale {
		r.sizing.stale = true
		m.stale = append(m.stale, r)
	}
}

// hurry has a replica's next pass start at the next check.
func (m *sizes) hurry(r *replica) {
	r.sizing.urgent = true
	m.changed(r)
}

// reset starts the account of a replica from its stored counters, and abandons a running pass.
func (m *sizes) reset(r *replica) {
	c := r.applied.Counters
	// The counters have only the number of old versions, so each is taken to be as large as the
	// average live one.
	r.sizing = sizing{stored: c.Bytes + c.Garbage*(c.Bytes/max(c.Keys, 1)), stale: r.sizing.stale}
	r.garbage = gcState{threshold: r.applied.gc}
	m.changed(r)
}

// grew records an apply. A replica that may now exceed the partition size limit is counted early,
// so that it can be split promptly, unless its samples tell. One that is above the limit already may
// have a higher one (rule X20), so the interval grows with its size.
func (m *sizes) grew(r *replica, a *Apply) {
	s, limit := &r.sizing, cmp.Or(m.loop.cfg.Core.PartitionBytes, core.PartitionBytesDefault)
	s.stored += a.written.Bytes
	s.written = s.written.Plus(a.written)
	s.logged += a.Bytes()
	m.sampled(r, a.samples)
	// The writes must exceed the room below the limit. The eighths keep a replica that has almost
	// no room left from being counted again after every few overwrites.
	mayExceed := limit > 0 && s.written.Bytes > max(limit/8, r.applied.Bytes/8, limit-r.applied.Bytes)
	if mayExceed && r.leading && r.timestamped != nil && !m.estimates(r) {
		s.urgent = true
	}
	m.changed(r)
}

// halve estimates a replica's size after it has split off upper, until a new pass has counted it.
func (m *sizes) halve(r *replica, upper *kv.Descriptor) {
	lower := kv.Span{Start: r.group.Descriptor().Span.Start, End: upper.Span.Start}
	if p := m.portion(r, lower); p != nil {
		m.inherit(r, p)
		return
	}
	stored := r.sizing.stored
	r.applied.Counters = halved(r.applied.Counters)
	m.reset(r)
	r.sizing.stored = stored / 2
	m.hurry(r)
}

// tick starts the passes that are due, in the order in which the replicas changed.
func (m *sizes) tick() {
	if m.loop.now < m.at {
		return
	}
	m.at = m.loop.now + measureInterval
	m.small = max(m.small-measureVersionsMax, 0)
	m.large = max(m.large-measureVersionsMax, 0)
	m.stale = slices.DeleteFunc(m.stale, func(r *replica) bool {
		if m.loop.replicas[r.group.Partition()] != r {
			return true
		}
		if r.sizing.pass != nil {
			return false
		}
		if !m.admit(r) {
			m.beginProbe(r)
			return false
		}
		r.sizing.stale = false
		m.begin(r)
		return true
	})
}

// admit reports whether a replica's pass should start now (rule S19). It charges a pass that could
// wait to its allowance.
//
// A pass reads the whole replica however little has changed. Passes at a fixed interval would
// therefore either keep a CPU busy with replicas that are nearly idle, or leave the sizes and the
// garbage of busy ones behind. So each replica waits in inverse proportion to its changes.
func (m *sizes) admit(r *replica) bool {
	s, age := &r.sizing, m.loop.now-r.sizing.passed
	if !s.urgent && m.postponed(r) {
		return false
	}
	// changed is the share of the replica that was written or has become collectable since the last
	// pass. A half is due after 10 s, and a hundredth after 500 s. The bytes come from the log, so
	// that leases and locks, which are not versions, count too.
	changed := max(r.share(mvcc.Tally{Versions: s.written.Versions, Bytes: s.logged}), r.share(r.dueGarbage()))
	due := changed*float64(age) >= float64(changedFor)
	if s.urgent || due && changed*neededShare >= 1 {
		return true
	}
	// All other passes read much more than has changed, and must fit into an allowance. A small
	// replica is cheap to count, so any change makes it due within measureIntervalMax.
	used := &m.large
	if r.versions() <= m.estimateAbove() {
		used = &m.small
		due = due || age >= min(measureInterval+kv.Instant(s.found.Examined)*measurePerVersion, measureIntervalMax)
	}
	// changed misses a small write over a large value: one deletion can turn most of a replica's
	// bytes into garbage. most bounds that effect, by assuming that the largest versions were hit.
	most := mvcc.Tally{Bytes: s.found.LargestBytes(s.written.Versions + r.dueGarbage().Versions)}
	if r.garbage.threshold > r.garbage.done { // it may stay within a burst of garbage that dueGarbage omits
		most = most.Plus(s.found.MostDueAt(r.garbage.threshold))
	}
	maybe := r.share(most)
	due = due || !s.known || maybe*float64(age) >= float64(maybeChangedFor)
	if !due || *used >= measureVersionsMax {
		return false
	}
	// The pass is charged in full and may overdraw the allowance, or a replica larger than that
	// could never start. tick repays the debt: after a pass over a million versions, the next one
	// in this class waits for about five seconds.
	*used += 1 + max(r.versions(), int64(s.found.Examined))
	return true
}

// begin starts a pass.
func (m *sizes) begin(r *replica) {
	s, span := &r.sizing, r.group.Descriptor().Span
	s.urgent = false
	s.written = mvcc.Tally{}
	s.logged = 0
	s.pass = newPass(r.group.Partition(), span, r.garbage)
	s.estimate.firstAt = 0
	s.estimate.lastAt = 0
	s.pass.census.Sampler = m.sampler(r)
	s.pass.charged = m.retention.charges(r)
	m.step(&CollectTask{partition: r.group.Partition(), rep: r, pass: s.pass})
}

// step has the next step of a pass run.
func (m *sizes) step(t *CollectTask) {
	r := t.rep
	t.behind = r.versions() > smallVersions && r.share(r.dueGarbage())*neededShare >= 1
	m.loop.out.Collects = append(m.loop.out.Collects, t)
}

// stepped handles a completed step of a pass, and starts the next one.
func (m *sizes) stepped(r *replica, t *CollectTask) {
	s, p := &r.sizing, t.pass
	// reset has abandoned the pass if a split or a snapshot has changed the replica meanwhile.
	if s.pass != p {
		return
	}
	s.stored = max(s.stored-p.freed, 0)
	s.freed += p.freed
	if t.err == nil && !p.done {
		p.reached = append(p.reached[:0], p.census.LastKey()...)
		m.step(t)
		return
	}
	s.pass = nil
	s.freed = 0
	s.passed = m.loop.now
	if t.err != nil {
		s.known = false // the next pass must not wait for further writes
		s.estimate.giveUp()
		m.changed(r)
		return
	}
	m.counted(r, p)
}

// counted records the result of a pass. The next apply persists the counters in the replica's
// state.
func (m *sizes) counted(r *replica, p *pass) {
	s, c, was := &r.sizing, p.census, r.applied.Counters
	// A pass is not a snapshot, so its result only bounds the running account. It may have missed
	// the versions that were written while it ran, which gives the upper bound. It may also have
	// seen applies that are not reported yet, and that grew will still add, which gives the lower
	// one.
	seen := c.Bytes + c.OldBytes
	s.stored = min(max(s.stored, seen-r.applying.bytes), seen+s.written.Bytes)
	if was != c.Counters || s.leaseBytes != p.leaseBytes || p.charged {
		m.reports.changed(r)
	}
	s.known = true
	s.estimate = estimate{
		valid:   r.timestamped != nil,
		probed:  c.Sampler.Take(),
		pending: p.missed,
		firstAt: s.estimate.firstAt,
		lastAt:  s.estimate.lastAt,
	}
	s.found = *c
	s.unversioned = p.unversioned
	r.applied.Counters = c.Counters
	r.garbage.done = p.gc.Threshold
}

// StoredBytes returns the span of this loop's replica of a partition and the estimated size of all
// its versions. ok is false if the loop runs no replica of the partition.
func (n *Node) StoredBytes(p kv.PartitionID) (span kv.Span, bytes int64, ok bool) {
	r := n.loop.replicas[p]
	if r == nil {
		return kv.Span{}, 0, false
	}
	return r.group.Descriptor().Span, r.stored(), true
}
