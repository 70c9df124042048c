package core

import (
	"time"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
)

// oracle hands out timestamps while its machine leads the core. It proposes to raise the
// bound and learns when that is applied; it grants only below the limit, which is the bound
// as applied in its own term.
//
//	start                       last                    limit
//	──┼────────── granted ───────┼────── may be granted ──┼──── never in this term yet
//	  older bounds are below                              a window ahead of the clock
//
// The next leader must start at the bound, so the window is how far its timestamps can be ahead of
// the clock (rule T8). The clock is cluster time, which clock.go keeps.
type oracle struct {
	last  kv.Timestamp // Invariant: nothing above it was granted, by this leader or any before
	limit kv.Timestamp // Invariant: <= the applied bound; 0 until this term's first extension is applied

	running       bool  // cluster time is established
	waitsForClock bool  // nothing is granted until the clock is close to the inherited bound
	clock         int64 // ms since the epoch
	clockAt       kv.Instant

	asked kv.Timestamp // the newest bound that was proposed
	// timed is an extension in flight whose commit latency is measured; 0 = none.
	timed     kv.Timestamp
	timedAt   kv.Instant
	latencies delay.Window
	widening  int64 // ms that slow commits add to the window

	waiting []waitingDraw // FIFO
}

type waitingDraw struct {
	from  kv.NodeID
	draw  Draw
	floor kv.Timestamp // the clock when it arrived
}

// All in ms.
const (
	// windowMin is the window while commits are fast.
	windowMin = 750
	// leadMax is how far verified timestamps may be ahead of the clock. It exceeds windowMin by more
	// than the clocks of two leaders usually differ, and leaves the rest of kv.TimeErrorMax for the
	// error of measuring the wall clocks.
	leadMax = 900
	// extendEvery is how far the clock moves from one extension to the next. The rest of the window
	// is the time that an extension has to commit.
	extendEvery = 500
	// latencyFree is the commit latency that the narrowest window absorbs.
	latencyFree = 150
	// windowUsualMax is the widest window that a new leader waits out, and the window of releases
	// before kv.VersionClocks.
	windowUsualMax = 3000
	// clockAgeMax is the age at which a draw no longer uses the clock of the last tick.
	clockAgeMax = 60
)

// newOracle starts above a bound: whatever was granted before is below it.
func newOracle(bound kv.Timestamp) *oracle {
	return &oracle{last: max(bound, 1) - 1, clock: max(bound.UnixMillis()-windowMin, 0)}
}

func (o *oracle) now() kv.Timestamp { return kv.MakeTimestamp(o.clock, 0) }

// lead returns how far timestamps are ahead of the clock, in ms.
func (o *oracle) lead() int64 { return o.last.UnixMillis() - o.clock }

// start follows the first setting of the clock. Waiting out an inherited window is of use only if
// the clock is verified.
func (o *oracle) start(verified bool) {
	o.running, o.waitsForClock = true, verified && o.lead() <= windowUsualMax
	for i := range o.waiting {
		o.waiting[i].floor = o.now()
	}
}

// extension returns the bound that should be proposed now, false if none. Extensions do not wait
// for each other, so a slow disk delays the limit but does not make it rise in larger steps.
func (o *oracle) extension() (kv.Timestamp, bool) {
	bound := kv.MakeTimestamp(o.clock+windowMin+o.widening, 0)
	// While timestamps are ahead of the clock they only count on, and a few ms hold millions.
	const reserve = 4 * DrawCountMax
	switch {
	case !o.running:
		return 0, false
	case o.asked < o.last+reserve:
		bound = max(bound, o.last+2*reserve)
	case bound < addDuration(o.asked, extendEvery*time.Millisecond):
		return 0, false
	}
	if o.asked = bound; o.timed == 0 {
		o.timed, o.timedAt = bound, o.clockAt
	}
	return bound, true
}

// extended learns the bound applied in this term.
func (o *oracle) extended(bound kv.Timestamp) {
	invariant.Check(bound >= o.limit, "the oracle's bound never goes back: %v after %v", bound, o.limit)
	o.limit = bound
	if o.timed == 0 || o.timed > bound {
		return
	}
	o.timed = 0
	o.latencies.Add(o.clockAt, time.Duration(o.clockAt-o.timedAt))
	// A single stall widens nothing: it is over, and the next leader would pay for it.
	const seconds, times = 20, 2
	latency := o.latencies.Longest(o.clockAt, seconds, times).Milliseconds()
	o.widening = min(max(latency-latencyFree, 0), boundLeadMax-2*windowMin)
}

// draw takes count timestamps that are not below floor, if the limit allows it.
func (o *oracle) draw(count uint32, floor kv.Timestamp) (first kv.Timestamp, ok bool) {
	n := kv.Timestamp(count)
	first = max(o.last+1, floor)
	if first+n > o.limit || o.waitsForClock {
		return 0, false
	}
	o.last = first + n - 1
	return first, true
}

// queue keeps a draw until the bound is extended. If there are too many the oldest goes: its node has asked
// again, or given up.
func (o *oracle) queue(from kv.NodeID, d Draw) {
	if len(o.waiting) >= DrawsWaitingMax {
		o.waiting = o.waiting[1:]
	}
	o.waiting = append(o.waiting, waitingDraw{from, d, o.now()})
}

// DrawAt is Draw at a time of the monotonic clock. After a pause of the process a draw may come
// before the next tick, and must not get a timestamp from before the pause.
func (m *Machine) DrawAt(now kv.Instant, from kv.NodeID, d Draw) {
	if m.lead != nil && now > m.clock.now.Add(clockAgeMax*time.Millisecond) {
		m.clock.now = now
		m.keepTime()
	}
	m.Draw(from, d)
}

// Draw asks for timestamps. It is answered by a Grant at once, or when the bound is
// extended; not at all if this machine does not lead.
func (m *Machine) Draw(from kv.NodeID, d Draw) {
	if m.lead == nil || d.Count == 0 {
		return
	}
	d.Count = min(d.Count, DrawCountMax)
	o := m.lead.oracle
	if len(o.waiting) == 0 {
		if first, ok := o.draw(d.Count, o.now()); ok {
			m.sink.Grant(from, Grant{Seq: d.Seq, First: first, Count: d.Count, Loop: d.Loop})
			return
		}
	}
	o.queue(from, d)
	m.serve()
}

// boundApplied follows an extension that this leader proposed.
func (m *Machine) boundApplied() {
	m.lead.oracle.extended(m.state.bound)
	m.lead.holds.replyConfirmed()
	m.serve()
}

// serve answers the waiting draws that the limit allows, and proposes a higher bound if it is time
// to. A draw needs no timestamp newer than its arrival, so each extension serves the draws that came
// before it, however long it took to commit.
func (m *Machine) serve() {
	o := m.lead.oracle
	o.waitsForClock = o.waitsForClock && o.lead() > windowMin+clockAgeMax
	for len(o.waiting) > 0 {
		w := o.waiting[0]
		first, ok := o.draw(w.draw.Count, w.floor)
		if !ok {
			break
		}
		o.waiting = o.waiting[1:]
		m.sink.Grant(w.from, Grant{Seq: w.draw.Seq, First: first, Count: w.draw.Count, Loop: w.draw.Loop})
	}
	if bound, ok := o.extension(); ok {
		m.lead.env.propose(&extendBound{Bound: bound})
	}
}
