package node

import (
	"cmp"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// How often it is looked how much a replica holds. A write only puts its replica in a list; the
// counting is done off the loop, and bounded for the node.
const (
	measureInterval    = kv.Instant(time.Second)
	measurePerVersion  = kv.Instant(5 * time.Millisecond) // longer for each version that the last measurement had to look at
	measureIntervalMax = kv.Instant(time.Minute)
	measureVersionsMax = 500_000 // looked at in one second, of all replicas: below a tenth of a CPU
)

// sizes measures how much the replicas hold.
type sizes struct {
	loop      *loop
	reports   *coreReports
	retention *retention
	at        kv.Instant // next look
	stale     []*replica // have changed since they were measured
}

// sizing is when a replica is measured.
type sizing struct {
	stale    bool // in the list of those that changed since they were measured
	busy     bool
	due      kv.Instant
	written  int64 // bytes applied since then
	counting int64 // bytes applied before the measurement that is under way, and after the one before it
	examined int   // versions that the last measurement looked at

	known     bool // measured since the process began
	threshold kv.Timestamp
	found     mvcc.Measured // as of threshold
	extras
}

// extras count against quotas, although they are no versions of a keyspace.
type extras struct {
	leaseBytes int64
	charged    bool // the measurement includes charges
	charges    []core.Charge
}

// stored estimates the bytes of all versions of a replica. Every write adds one, so the estimate need not wait for a measurement.
func (r *replica) stored() int64 {
	return r.applied.Bytes + r.sizing.found.OldBytes + r.sizing.leaseBytes + r.sizing.counting + r.sizing.written
}

// changed notes that what is known of a replica's size is not true any more.
func (m *sizes) changed(r *replica) {
	if !r.sizing.stale {
		r.sizing.stale = true
		m.stale = append(m.stale, r)
	}
}

// grew notes what was applied. A replica that may have become too large by that is measured soon, so that it is split soon.
func (m *sizes) grew(r *replica, bytes int64) {
	s, limit := &r.sizing, cmp.Or(m.loop.cfg.Core.PartitionBytes, core.PartitionBytesDefault)
	s.written += bytes
	if r.leading && r.timestamped != nil && limit > 0 && s.written > max(limit/8, limit-r.applied.Bytes) {
		s.due = 0
	}
	m.changed(r)
}

// halve guesses what a split has left of a replica, and has that measured.
func (m *sizes) halve(r *replica) {
	r.applied.Counters, r.sizing.due = halved(r.applied.Counters), 0
	r.sizing.found.OldBytes /= 2
	m.changed(r)
}

// tick has the replicas measured that are due, in the order in which they changed.
func (m *sizes) tick() {
	if m.loop.now < m.at {
		return
	}
	m.at = m.loop.now + measureInterval
	left := measureVersionsMax
	kept := m.stale[:0]
	for _, r := range m.stale {
		s := &r.sizing
		switch {
		case m.loop.replicas[r.group.Partition()] != r:
		case s.busy || m.loop.now < s.due || left <= 0:
			kept = append(kept, r)
		default:
			left -= 1 + max(s.examined, int(min(r.applied.Keys, measureVersionsMax)))
			s.stale, s.busy, s.counting, s.written = false, true, s.counting+s.written, 0
			m.loop.out.Collects = append(m.loop.out.Collects, &CollectTask{
				partition: r.group.Partition(), rep: r, measure: true, review: r.garbage.review != 0, extras: extras{charged: m.retention.charges(r)},
				args: mvcc.GCArgs{Span: r.group.Descriptor().Span, Threshold: cmp.Or(r.garbage.review, r.applied.gc)},
			})
		}
	}
	clear(m.stale[len(kept):])
	m.stale = kept
}

// runMeasure counts what is live in the replica, and what is garbage.
func (t *CollectTask) runMeasure(e *mvcc.Engine) {
	if t.partition == kv.SystemPartition {
		t.size, t.err = e.MeasureSystem(corePrefix)
		return
	}
	t.size, t.err = e.Measure(t.args.Span, t.args.Threshold)
	switch k := t.args.Span.Start.Keyspace(); {
	case t.err != nil:
	case k.Revisioned():
		t.extras.leaseBytes, t.err = measureLeases(e, k, &t.size)
	case t.extras.charged:
		t.extras.charges, t.err = measureCharges(e, t.args.Span)
	}
}

// measured takes a measurement back. The next apply puts it in the replica's state.
func (m *sizes) measured(r *replica, t *CollectTask) {
	s := &r.sizing
	s.busy, s.examined = false, t.size.Examined
	if !r.group.Descriptor().Span.ContainsSpan(t.args.Span) { // it was split meanwhile
		m.changed(r)
		return
	}
	s.due = m.loop.now + min(measureInterval+kv.Instant(t.size.Examined)*measurePerVersion, measureIntervalMax)
	if t.err != nil {
		m.changed(r)
		return
	}
	s.known, s.threshold, s.found, s.counting = true, t.args.Threshold, t.size, 0
	r.garbage.reviewed(t)
	was := r.applied.Counters
	r.applied.Counters = t.size.Counters
	if was.Keys != t.size.Keys || was.Bytes != t.size.Bytes || s.leaseBytes != t.extras.leaseBytes || t.extras.charged {
		m.reports.changed(r)
	}
	s.extras = t.extras
}

// StoredBytes returns the span of this loop's replica of a partition, and an estimate of the bytes of
// all its versions. ok is false if the loop runs no replica of the partition.
func (n *Node) StoredBytes(p kv.PartitionID) (span kv.Span, bytes int64, ok bool) {
	r := n.loop.replicas[p]
	if r == nil {
		return kv.Span{}, 0, false
	}
	return r.group.Descriptor().Span, r.stored(), true
}
