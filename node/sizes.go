package node

import (
	"cmp"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// These constants control how often a replica's size is measured. A write only adds its replica to
// a list. The measurement runs outside the event loop and is rate-limited.
const (
	measureInterval = kv.Instant(time.Second)
	// measurePerVersion is added to measureInterval for each version that the previous measurement
	// examined.
	measurePerVersion  = kv.Instant(5 * time.Millisecond)
	measureIntervalMax = kv.Instant(time.Minute)
	measureVersionsMax = 500_000 // versions examined per second over all replicas; under 10% of a CPU
)

// sizes schedules the measurement of replica sizes.
type sizes struct {
	loop      *loop
	reports   *coreReports
	retention *retention
	at        kv.Instant // time of the next check
	stale     []*replica // replicas that changed since their last measurement
}

// sizing is the measurement state of one replica.
type sizing struct {
	stale    bool // the replica is in sizes.stale
	busy     bool
	due      kv.Instant
	written  int64 // bytes applied since the latest measurement started
	counting int64 // bytes applied between the last completed measurement and the current one
	examined int   // number of versions that the last measurement examined

	known     bool // the replica has been measured since startup
	threshold kv.Timestamp
	found     mvcc.Measured // result of the last measurement, made at the GC threshold in the threshold field
	extras
}

// extras is the data that counts against quotas although it is not stored as versions of the
// keyspace: leases, and entries in the expiry index.
type extras struct {
	leaseBytes int64
	charged    bool // the expiry index entries were measured per keyspace, in charges
	charges    []core.Charge
}

// stored estimates the size of all versions in a replica. Every write adds a version, so the
// estimate adds the bytes applied since the last measurement.
func (r *replica) stored() int64 {
	return r.applied.Bytes + r.sizing.found.OldBytes + r.sizing.leaseBytes + r.sizing.counting + r.sizing.written
}

// changed marks a replica's measured size as outdated.
func (m *sizes) changed(r *replica) {
	if !r.sizing.stale {
		r.sizing.stale = true
		m.stale = append(m.stale, r)
	}
}

// grew records applied bytes. A replica that may now exceed the partition size limit is measured
// early, so that it can be split promptly.
func (m *sizes) grew(r *replica, bytes int64) {
	s, limit := &r.sizing, cmp.Or(m.loop.cfg.Core.PartitionBytes, core.PartitionBytesDefault)
	s.written += bytes
	if r.leading && r.timestamped != nil && limit > 0 && s.written > max(limit/8, limit-r.applied.Bytes) {
		s.due = 0
	}
	m.changed(r)
}

// halve estimates a replica's size after a split and schedules a measurement.
func (m *sizes) halve(r *replica) {
	r.applied.Counters, r.sizing.due = halved(r.applied.Counters), 0
	r.sizing.found.OldBytes /= 2
	m.changed(r)
}

// tick starts the measurements that are due, in the order in which the replicas changed.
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

// runMeasure measures the live data and the garbage in the replica.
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

// measured records a completed measurement. The next apply persists it in the replica's state.
func (m *sizes) measured(r *replica, t *CollectTask) {
	s := &r.sizing
	s.busy, s.examined = false, t.size.Examined
	if !r.group.Descriptor().Span.ContainsSpan(t.args.Span) { // the partition was split in the meantime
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

// StoredBytes returns the span of this loop's replica of a partition and the estimated size of all
// its versions. ok is false if the loop runs no replica of the partition.
func (n *Node) StoredBytes(p kv.PartitionID) (span kv.Span, bytes int64, ok bool) {
	r := n.loop.replicas[p]
	if r == nil {
		return kv.Span{}, 0, false
	}
	return r.group.Descriptor().Span, r.stored(), true
}
