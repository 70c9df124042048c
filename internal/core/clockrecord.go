package core

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// This file keeps the durable record of cluster time. The record lists the forward steps, which do
// not count toward TTLs (rule T6), and the unverified periods, in which reads by time are not exact
// (rule T7).

const keyTime = "oracle/time"

// Beyond these limits entries are merged, which is safe: old keys expire later, and more reads count as
// unverified.
const (
	// timeRecordsMax limits the number of unverified periods, and of steps before kv.VersionSafeDefaults.
	timeRecordsMax = 32
	// timeStepsMax limits the number of steps, and of doubts. Every start in doubt adds up to two steps.
	timeStepsMax = 512
)

type timeRecord struct {
	steps      []kv.TimeStep
	unverified []kv.TimeRange // periods not confirmed by the wall clocks; only the last may be open
	stepped    int64          // the sum of cluster time's forward steps, in ms
	outages    int64          // the sum of the steps for outages, which cancel out in stepped (rule T15)
	doubts     []kv.TimeStep  // see kv.ClusterTime.Doubts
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
}

// mergeSteps keeps the number of steps within its limit.
func (r *timeRecord) mergeSteps(version kv.Version, now kv.Timestamp) {
	// Replicas may still run release 0.6.0, and must all merge the same steps.
	for version < kv.VersionSafeDefaults && len(r.steps) > timeRecordsMax {
		r.mergeStep(0)
	}
	for len(r.steps) > timeStepsMax {
		// A key that still exists has a TTL of at least its age. The step that is smallest for the age of the keys
		// that it would extend therefore does the least harm.
		best, bestRatio := -1, int64(0)
		for i, s := range r.steps {
			to := r.heir(i)
			if to < 0 || to == len(r.steps) {
				continue
			}
			age := now.UnixMillis() - max(s.Bound, r.steps[to].Bound).UnixMillis()
			if ratio := age * timeStepsMax / (abs(s.By.Milliseconds()) + 1); best < 0 || ratio > bestRatio {
				best, bestRatio = i, ratio
			}
		}
		r.mergeStep(best)
	}
}

// heir returns the index of the step into which step i can be merged. No key may lose a part of its steps, so
// a positive step moves to a later bound, and a negative one to an earlier bound.
func (r *timeRecord) heir(i int) int {
	if r.steps[i].By < 0 {
		return i - 1
	}
	return i + 1
}

func (r *timeRecord) mergeStep(i int) {
	r.steps[r.heir(i)].By += r.steps[i].By
	r.steps = slices.Delete(r.steps, i, i+1)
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
	b = appendSteps(appendNumber(b, uint64(len(r.steps))), r.steps)
	b = binary.AppendUvarint(b, uint64(len(r.unverified)))
	for _, x := range r.unverified {
		b = appendTimeRange(b, x)
	}
	if r.outages != 0 || r.inDoubt() {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.outages)), uint64(len(r.doubts)))
		b = appendSteps(b, r.doubts)
	}
	return b
}

func appendSteps(b []byte, steps []kv.TimeStep) []byte {
	for _, x := range steps {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(x.Bound)), uint64(x.By.Milliseconds()))
	}
	return b
}

func decodeTimeRecord(d *kv.Decoder) timeRecord {
	d.Format(valueFormat)
	r := timeRecord{exists: true}
	for range d.Count(timeStepsMax, 2) {
		r.addStep(decodeStep(d))
	}
	for range d.Count(timeRecordsMax, 2) {
		r.unverified = append(r.unverified, decodeTimeRange(d))
	}
	if d.More() {
		r.outages = int64(d.Uvarint(wallMax))
		for range d.Count(timeStepsMax, 2) {
			r.doubts = append(r.doubts, decodeStep(d))
		}
	}
	return r
}

// decodeStep decodes a step, whose size is in two's complement if it is negative.
func decodeStep(d *kv.Decoder) kv.TimeStep {
	bound, ms := kv.Timestamp(d.Uvarint(maxUint64)), int64(d.Uvarint(maxUint64))
	if ms < -wallMax || ms > wallMax {
		d.Fail("a step of cluster time has %d ms", ms)
	}
	return kv.TimeStep{Bound: bound, By: duration(ms)}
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
	// Lag is 0 unless the time is in doubt from now on. It is then how far the wall clocks are ahead after
	// the step, in ms. It requires kv.VersionSafeDefaults.
	Lag int64
}

func (*recordTime) kind() kind { return kindRecordTime }

func (c *recordTime) appendBody(b []byte) []byte {
	b = appendTimeRange(binary.AppendUvarint(b, uint64(c.Step)), c.Unverified)
	if c.Lag != 0 {
		b = binary.AppendUvarint(b, uint64(c.Lag))
	}
	return b
}

func (c *recordTime) decodeBody(d *kv.Decoder) {
	c.Step = int64(d.Uvarint(wallMax))
	c.Unverified = decodeTimeRange(d)
	if d.More() {
		c.Lag = int64(d.Uvarint(wallMax))
		if c.Lag == 0 {
			d.Fail("a doubt about cluster time lacks the lead of the wall clocks")
		}
	}
}

func (c *recordTime) apply(s *state) result {
	if s.cluster == nil {
		return result{}
	}
	r, step, lag := &s.time, duration(c.Step), duration(c.Lag)
	switch {
	case step != 0 && r.inDoubt():
		r.endDoubts(s.bound, step, lag)
	case step != 0:
		r.addStep(kv.TimeStep{Bound: s.bound, By: step})
	case lag == 0:
		// The leader is no longer guessing, and has needed no step, so any doubt has ended.
		r.doubts = nil
	}
	r.mergeSteps(s.version, s.bound)
	if step != 0 && s.version >= kv.VersionSafeDefaults {
		// A TTL that is kept during a later doubt must start after this step and before that doubt
		// (rule T15). The gap keeps the two from being recorded at the same bound.
		s.putBound(s.bound + kv.MakeTimestamp(kv.DoubtGap.Milliseconds(), 0))
	}
	if lag != 0 {
		r.addDoubt(s.bound, lag)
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
	case m.guessing() && !m.state.time.inDoubt(): // recordTrust must record the outage first
	case !m.lead.time.proposed:
		m.proposeTime(recordTime{Step: ms})
	}
}

// timeRecorded is called when a recordTime command from this leader has been applied.
func (m *Machine) timeRecorded(c *recordTime) {
	m.lead.time.proposed = false
	if c.Step != 0 {
		// A later timestamp from the old time would lose the step, and its TTL would end early.
		m.lead.oracle.advance(min(m.clusterMillis(), wallMax))
		m.lead.holds.restart(kv.MakeTimestamp(m.clusterMillis(), 0))
		ahead := "the wall clocks"
		if c.Unverified.From != 0 { // see reachBound
			ahead = "the stored timestamps"
		}
		text := fmt.Sprintf("cluster time stepped forward to match %s, which were ahead by %v", ahead, roughly(c.Step))
		m.lead.events.add(kv.Event{Kind: "time-step", Text: text})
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
	// Only one command is in flight at a time. The start of the period is noted first, because the
	// period may already have ended when the next command can be proposed.
	if !verified && open == nil && k.unverifiedSince == 0 {
		k.unverifiedSince = max(min(from, o.last), 1)
	}
	if k.proposed {
		return
	}
	var p kv.TimeRange
	switch {
	case !r.exists && !k.founder: // an upgraded cluster has no record of its earlier time
		p.From = 1
	case !verified && (open == nil || from < open.From):
		// A period begins, or turns out to have begun earlier.
		p.From = max(from, 1)
	case verified && open != nil:
		// The open period has ended. It gets its end below.
		p.From = open.From
	case k.unverifiedSince != 0:
		// A period was noted while a command was in flight, and is not in the record yet.
		p.From = k.unverifiedSince
	case r.exists && r.inDoubt() == m.guessing():
		return
	}
	if k.unverifiedSince != 0 {
		p.From = min(p.From, k.unverifiedSince)
		k.unverifiedSince = 0
	}
	if verified && p.From != 0 {
		// Granted timestamps can be ahead of the clock, and the period must include them.
		p.To = max(o.now(), o.last) + 1
	}
	m.proposeTime(recordTime{Unverified: p, Lag: m.lag()})
}

// advance moves the oracle's clock forward, also for the requests that are waiting.
func (o *oracle) advance(clock int64) {
	o.clock = clock
	for i := range o.waiting {
		o.waiting[i].floor = o.now()
	}
}
