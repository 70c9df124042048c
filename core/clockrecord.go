package core

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file keeps the durable record of cluster time. The record lists the forward steps, which do
// not count toward TTLs (rule T6), and the unverified periods, in which reads by time are not exact
// (rule T7).

const keyTime = "oracle/time"

// timeRecordsMax limits the number of recorded forward steps, and of unverified periods. Beyond it
// the two oldest entries are merged, which is safe: old keys expire later, and more reads count as
// unverified.
const timeRecordsMax = 32

type timeRecord struct {
	steps      []kv.TimeStep
	unverified []kv.TimeRange // periods not confirmed by the wall clocks; only the last may be open
	stepped    int64          // the sum of cluster time's forward steps, in ms
	exists     bool
}

// open returns the unverified period that has not ended, or nil.
func (r *timeRecord) open() *kv.TimeRange {
	if n := len(r.unverified); n > 0 && r.unverified[n-1].To == 0 {
		return &r.unverified[n-1]
	}
	return nil
}

func (r *timeRecord) addStep(s kv.TimeStep) {
	r.stepped += s.By.Milliseconds()
	r.steps = append(r.steps, s)
	if len(r.steps) > timeRecordsMax {
		r.steps[1].By += r.steps[0].By
		r.steps = slices.Delete(r.steps, 0, 1)
	}
}

// addUnverified adds a period in which the wall clocks did not confirm cluster time, or updates the
// one that has not ended.
func (r *timeRecord) addUnverified(p kv.TimeRange) {
	if open := r.open(); open != nil {
		open.From = min(open.From, p.From)
		open.To = p.To
		return
	}
	r.unverified = append(r.unverified, p)
	if len(r.unverified) > timeRecordsMax {
		a, b := r.unverified[0], &r.unverified[1]
		b.From = min(a.From, b.From)
		b.To = max(a.To, b.To)
		r.unverified = slices.Delete(r.unverified, 0, 1)
	}
}

func (s *state) putTime() {
	s.time.exists = true
	s.put(keyTime, appendTimeRecord(nil, &s.time))
}

func appendTimeRecord(b []byte, r *timeRecord) []byte {
	b = appendNumber(b, uint64(len(r.steps)))
	for _, x := range r.steps {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(x.Bound)), uint64(x.By.Milliseconds()))
	}
	b = binary.AppendUvarint(b, uint64(len(r.unverified)))
	for _, x := range r.unverified {
		b = appendTimeRange(b, x)
	}
	return b
}

func decodeTimeRecord(d *kv.Decoder) timeRecord {
	d.Format(valueFormat)
	r := timeRecord{exists: true}
	for range d.Count(timeRecordsMax, 2) {
		r.addStep(kv.TimeStep{Bound: kv.Timestamp(d.Uvarint(maxUint64)), By: duration(int64(d.Uvarint(wallMax)))})
	}
	for range d.Count(timeRecordsMax, 2) {
		r.unverified = append(r.unverified, decodeTimeRange(d))
	}
	return r
}

func appendTimeRange(b []byte, r kv.TimeRange) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.From)), uint64(r.To))
}

func decodeTimeRange(d *kv.Decoder) kv.TimeRange {
	return kv.TimeRange{From: kv.Timestamp(d.Uvarint(maxUint64)), To: kv.Timestamp(d.Uvarint(maxUint64))}
}

// recordTime is the command that records a forward step of cluster time or a period in which the
// wall clocks did not confirm it. It creates the time record if necessary.
type recordTime struct {
	Step       int64        // forward step of cluster time in ms; 0 if none
	Unverified kv.TimeRange // period not confirmed by the wall clocks; From is 0 if none
}

func (*recordTime) kind() kind { return kindRecordTime }

func (c *recordTime) appendBody(b []byte) []byte {
	return appendTimeRange(binary.AppendUvarint(b, uint64(c.Step)), c.Unverified)
}

func (c *recordTime) decodeBody(d *kv.Decoder) {
	c.Step = int64(d.Uvarint(wallMax))
	c.Unverified = decodeTimeRange(d)
}

func (c *recordTime) apply(s *state) result {
	if s.cluster == nil {
		return result{}
	}
	if c.Step != 0 {
		s.time.addStep(kv.TimeStep{Bound: s.bound, By: duration(c.Step)})
	}
	if c.Unverified.From != 0 {
		s.time.addUnverified(c.Unverified)
	}
	s.putTime()
	return result{}
}

// timeKeeping is the leader's state for maintaining the time record.
type timeKeeping struct {
	proposed bool // a recordTime is in flight
	founder  bool // no timestamp was granted before this leadership
	// unverifiedSince is the start of an unverified period that this leader has observed but not
	// yet recorded, or 0.
	unverifiedSince kv.Timestamp
}

func (m *Machine) proposeTime(c recordTime) {
	m.lead.time.proposed = true
	m.lead.env.propose(&c)
}

// stepForward moves cluster time forward. The step takes effect when its record is applied, so no
// timestamp can reflect a step that is not recorded.
func (m *Machine) stepForward(ms int64) {
	switch {
	case m.state.version < kv.VersionClocks:
		m.clock.cluster.offset += ms
		m.lead.holds.restart(kv.MakeTimestamp(m.clusterMillis(), 0))
	case !m.lead.time.proposed:
		m.proposeTime(recordTime{Step: ms})
	}
}

// timeRecorded is called when a recordTime command from this leader has been applied.
func (m *Machine) timeRecorded(c *recordTime) {
	m.lead.time.proposed = false
	if c.Step != 0 {
		m.lead.holds.restart(kv.MakeTimestamp(m.clusterMillis(), 0))
		m.lead.events.add(kv.Event{
			Kind: "time-step",
			Text: "cluster time stepped forward to match the wall clocks, which were ahead by " + roughly(c.Step).String(),
		})
	}
}

func roughly(ms int64) time.Duration { return duration(abs(ms)).Round(100 * time.Millisecond) }

// timeVerified reports whether newly granted timestamps are close to the wall clocks.
func (m *Machine) timeVerified() bool {
	o := m.lead.oracle
	return o.running && m.clock.cluster.trust == timeVerified && (o.waitsForClock || o.lead() <= leadMax)
}

// recordTrust proposes to open, extend or close the recorded period in which the wall clocks do not
// confirm cluster time, if the record no longer matches the current state.
func (m *Machine) recordTrust() {
	k, o, r := &m.lead.time, m.lead.oracle, &m.state.time
	verified, open := m.timeVerified(), r.open()
	from := o.now()
	if c := m.clock; c.cluster.jump < 0 && c.now >= c.cluster.jumpAt.Add(jumpWait) {
		// Most wall clocks have stayed behind cluster time for jumpWait, so they were right. The
		// unverified period starts at their earlier time.
		from = addDuration(from, duration(c.cluster.jump))
	}
	if !verified && open == nil && k.unverifiedSince == 0 {
		k.unverifiedSince = max(min(from, o.last), 1)
	}
	if m.state.version < kv.VersionClocks || k.proposed {
		return
	}
	var p kv.TimeRange
	switch {
	case !r.exists && !k.founder: // an upgraded cluster has no record of its earlier time
		p.From = 1
	case !verified && (open == nil || from < open.From):
		p.From = max(from, 1)
	case verified && open != nil:
		p.From = open.From
	case k.unverifiedSince != 0:
		p.From = k.unverifiedSince
	case r.exists:
		return
	}
	if k.unverifiedSince != 0 {
		p.From = min(p.From, k.unverifiedSince)
		k.unverifiedSince = 0
	}
	if verified && p.From != 0 {
		p.To = max(o.now(), o.last) + 1
	}
	m.proposeTime(recordTime{Unverified: p})
}
