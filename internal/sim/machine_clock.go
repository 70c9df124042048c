package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// clock simulates a machine's clocks: a monotonic clock with its own rate and origin, and a wall
// clock with an arbitrary error.
type clock struct {
	sched *scheduler
	rate  float64 // speed of the monotonic clock relative to virtual time
	zero  ns      // monotonic reading at virtual time 0
	wall  ns      // error of the wall clock
	skew  ns      // error of the wall clock before any fault

	// The clocks stand still from stopped until resumes. lost is the length of all earlier such periods.
	stopped, resumes, lost ns
}

// skewMax is the largest error of a wall clock that counts as correct.
const skewMax = 200 * ms

// epochMillis is the wall time at virtual time 0, in milliseconds since 1970.
const epochMillis = 1_790_000_000_000

func newClock(c *scheduler, ratePPM int64) *clock {
	rate := 1.0
	switch c.rng.IntN(3) { // extreme rates are the most likely to expose bugs
	case 0:
		rate += float64(ratePPM) / 1e6
	case 1:
		rate -= float64(ratePPM) / 1e6
	default:
		rate += float64(ratePPM) / 1e6 * (2*c.rng.Float64() - 1)
	}
	zero, skew := c.upTo(1<<40), c.between(-skewMax, skewMax)
	return &clock{sched: c, rate: rate, zero: zero, wall: skew, skew: skew}
}

// now reads the monotonic clock.
func (c *clock) now() kv.Instant {
	return kv.Instant(c.zero + ns(float64(c.sched.now-c.lost-c.stoodStill())*c.rate))
}

// stoodStill returns the length so far of the latest period in which the clocks stood still.
func (c *clock) stoodStill() ns { return min(c.sched.now, c.resumes) - c.stopped }

// standStill stops the clocks until the given time, which may also shorten the current period.
func (c *clock) standStill(until ns) {
	c.lost += c.stoodStill()
	c.stopped = c.sched.now
	c.resumes = max(until, c.sched.now)
}

// span is how much virtual time passes while the monotonic clock moves by d.
func (c *clock) span(d ns) ns { return ns(float64(d) / c.rate) }

// wallMillis reads the wall clock. A time service corrects it a second after it has stood still.
func (c *clock) wallMillis() int64 {
	now := c.sched.now + c.wall
	if c.sched.now < c.resumes+s {
		now -= c.stoodStill()
	}
	return epochMillis + now/ms
}

// skipTime makes a cluster treat forward jumps of the wall clocks as elapsed time.
func skipTime(n *node.Config) { n.Core.ClockJumpMax = 2 * time.Hour }

// hurry runs all wall clocks at ten times their speed, until they are ahead by gain or the faults
// end. The cluster must be configured with skipTime.
func (w *World) hurry(gain ns) {
	const every, step = 500 * ms, 4500 * ms
	if gain <= 0 || w.phase.calm {
		return
	}
	for _, m := range w.machines {
		m.clock.wall += step
	}
	w.after(every, func() { w.hurry(gain - step) })
}
