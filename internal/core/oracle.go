package core

import (
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// oracle allocates timestamps while its machine leads the core. The bound is a replicated upper
// limit on all timestamps, which the oracle keeps raising through the log. The oracle grants only
// timestamps below its limit, which is the highest bound applied in its own term.
//
//	start                       last                    limit
//	──┼────────── granted ───────┼────── may be granted ──┼──── not yet available
//	  older bounds are below                              one window ahead of the clock
//
// The next leader must start at the bound, so the window determines how far its timestamps can be
// ahead of the clock (rule T8). The clock is cluster time (clock.go).
type oracle struct {
	last  kv.Timestamp // no leader so far has granted a higher timestamp
	limit kv.Timestamp // grants stay below it: the highest bound applied in this term, or 0

	running       bool  // cluster time is established
	waitsForClock bool  // grant nothing until the clock nears the previous leader's bound
	clock         int64 // cluster time in ms since the epoch
	clockAt       kv.Instant

	hasTimeline bool // this leader has proposed its timeline

	proposed kv.Timestamp // highest bound proposed so far
	// timed is the proposed bound whose commit latency is being measured, or 0.
	timed     kv.Timestamp
	timedAt   kv.Instant
	latencies delay.Window
	widening  int64 // extra ms that the bound is kept ahead of the clock while commits are slow

	waiting []waitingRequest // FIFO
}

type waitingRequest struct {
	from    kv.NodeID
	request TimestampRequest
	floor   kv.Timestamp // cluster time when the request arrived
}

// All of these durations are in ms.
const (
	// windowMin is how far the upper bound on timestamps is kept ahead of the clock while commits
	// are fast. That distance is called the window.
	windowMin = 750
	// leadMax is how far timestamps may be ahead of the clock and still count as close to the wall
	// clocks. It exceeds windowMin by more than the usual difference between the clocks of two
	// leaders. The remainder of kv.TimeErrorMax covers the error in measuring the wall clocks.
	leadMax = 900
	// extendEvery is the interval, in milliseconds, at which the oracle logs a higher limit for its
	// timestamps. Each entry must commit before the timestamps reach the previous limit.
	extendEvery = 500
	// latencyTolerated is the commit latency up to which the bound is kept only windowMin ahead of
	// the clock.
	latencyTolerated = 150
	// windowUsualMax is the longest time that a new leader waits for the clock to reach its
	// predecessor's bound. It is also how far releases before 0.3.0 kept the bound ahead
	// of the clock.
	windowUsualMax = 3000
	// clockAgeMax is the age beyond which a timestamp request refreshes the clock instead of using
	// the reading from the last tick.
	clockAgeMax = 60
)

// newOracle returns an oracle that starts at bound. All previously granted timestamps are below it.
func newOracle(bound kv.Timestamp) *oracle {
	return &oracle{last: max(bound, 1) - 1, clock: max(bound.UnixMillis()-windowMin, 0)}
}

func (o *oracle) now() kv.Timestamp { return kv.MakeTimestamp(o.clock, 0) }

// lead returns how far timestamps are ahead of the clock, in ms.
func (o *oracle) lead() int64 { return o.last.UnixMillis() - o.clock }

// start is called when cluster time is first set. The oracle waits for the clock to catch up with
// an inherited bound only if the clock is verified; otherwise waiting would gain nothing.
func (o *oracle) start(verified bool) {
	o.running = true
	o.waitsForClock = verified && o.lead() <= windowUsualMax
	for i := range o.waiting {
		o.waiting[i].floor = o.now()
	}
}

// extension returns the bound to propose now, or false if none is due. Extensions are pipelined, so
// a slow disk delays the limit but does not make it rise in larger steps.
func (o *oracle) extension() (kv.Timestamp, bool) {
	bound := kv.MakeTimestamp(o.clock+windowMin+o.widening, 0)
	// reserve is the number of unused timestamps to keep below the bound. While timestamps are
	// ahead of the clock, only their counter advances, so a few ms hold millions of them.
	const reserve = 4 * TimestampsPerGrantMax
	switch {
	case !o.running:
		return 0, false
	case o.proposed < o.last+reserve:
		// This also covers a new leader, which can grant nothing until a bound of its own is
		// applied.
		bound = max(bound, o.last+2*reserve)
	case bound < addDuration(o.proposed, extendEvery*time.Millisecond):
		return 0, false
	}
	o.proposed = bound
	if o.timed == 0 {
		o.timed = bound
		o.timedAt = o.clockAt
	}
	return bound, true
}

// extended raises the limit to a bound that was applied in this term.
func (o *oracle) extended(bound kv.Timestamp) {
	invariant.Check(bound >= o.limit, "the oracle's bound must not decrease: got %v after %v", bound, o.limit)
	o.limit = bound
	if o.timed == 0 || o.timed > bound {
		return
	}
	o.timed = 0
	o.latencies.Add(o.clockAt, time.Duration(o.clockAt-o.timedAt))
	// A single slow commit does not move the bound further ahead of the clock. The stall is already
	// over, and the next leader would have to wait longer for the clock to catch up.
	const seconds, times = 20, 2
	latency := o.latencies.Longest(o.clockAt, seconds, times).Milliseconds()
	// The cap keeps the whole window below boundLeadMax. Beyond that, the next leader would set
	// cluster time forward to the bound.
	o.widening = min(max(latency-latencyTolerated, 0), boundLeadMax-2*windowMin)
}

// allocate returns the first of count consecutive timestamps at or above floor. It returns false if
// they cannot be granted yet.
func (o *oracle) allocate(count uint32, floor kv.Timestamp) (first kv.Timestamp, ok bool) {
	n := kv.Timestamp(count)
	first = max(o.last+1, floor)
	if first+n > o.limit || o.waitsForClock {
		return 0, false
	}
	o.last = first + n - 1
	return first, true
}

// queue holds a request until the bound is extended. If the queue is full, it drops the oldest
// request, whose node has retried or given up by then.
func (o *oracle) queue(from kv.NodeID, d TimestampRequest) {
	if len(o.waiting) >= TimestampWaitersMax {
		o.waiting = o.waiting[1:]
	}
	o.waiting = append(o.waiting, waitingRequest{from, d, o.now()})
}

// AllocateTimestamps handles a timestamp request. The Grant is sent immediately, or once the bound
// has been extended. A machine that is not the leader ignores the request.
//
// now is the time of the monotonic clock. After a process pause, a request can arrive before the next
// tick, and it must not get a timestamp from before the pause.
func (m *Machine) AllocateTimestamps(now kv.Instant, from kv.NodeID, d TimestampRequest) {
	if m.lead != nil && now > m.clock.now.Add(clockAgeMax*time.Millisecond) {
		m.clock.now = now
		m.keepTime()
	}
	if m.lead == nil || d.Count == 0 {
		return
	}
	d.Count = min(d.Count, TimestampsPerGrantMax)
	o := m.lead.oracle
	if len(o.waiting) == 0 {
		if first, ok := o.allocate(d.Count, o.now()); ok {
			m.sink.Grant(from, TimestampGrant{Seq: d.Seq, First: first, Count: d.Count, Loop: d.Loop})
			return
		}
	}
	o.queue(from, d)
	m.grantWaiting()
}

// boundApplied is called when a bound extension from this leader has been applied.
func (m *Machine) boundApplied() {
	m.lead.oracle.extended(m.state.bound)
	m.lead.holds.replyConfirmed()
	m.grantWaiting()
}

// grantWaiting grants the waiting requests that fit below the limit, and proposes a higher bound if
// one is due. A timestamp only has to be as recent as the arrival of its request. Each extension
// therefore serves all requests that preceded it, however long it took to commit.
func (m *Machine) grantWaiting() {
	o := m.lead.oracle
	// The wait ends when the inherited bound is only the usual window ahead. An election therefore
	// adds a delay only if the previous leader had widened its window (rule T8).
	o.waitsForClock = o.waitsForClock && o.lead() > windowMin+clockAgeMax
	for len(o.waiting) > 0 {
		w := o.waiting[0]
		first, ok := o.allocate(w.request.Count, w.floor)
		if !ok {
			break
		}
		o.waiting = o.waiting[1:]
		m.sink.Grant(w.from,
			TimestampGrant{Seq: w.request.Seq, First: first, Count: w.request.Count, Loop: w.request.Loop})
	}
	if bound, ok := o.extension(); ok {
		m.proposeBound(bound)
	}
}
