package sim

import (
	"math/rand/v2"
	"time"
)

// ns is an instant or a duration of virtual time, in nanoseconds.
type ns = int64

// Units of virtual time.
const (
	us = ns(time.Microsecond)
	ms = ns(time.Millisecond)
	s  = ns(time.Second)
)

// event is a scheduled callback. Events with the same time run in the order in which they were
// scheduled.
type event struct {
	at  ns
	seq uint64
	do  func()
}

func (e *event) before(o *event) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// scheduler owns virtual time, the event heap and the run's source of randomness.
type scheduler struct {
	now    ns
	seq    uint64
	events []event
	rng    *rand.Rand
	ran    uint64 // number of events executed
}

func newScheduler(seed uint64) *scheduler {
	return &scheduler{rng: rand.New(rand.NewPCG(seed, 0x6b7664))}
}

// after schedules do to run after d.
func (c *scheduler) after(d ns, do func()) {
	c.seq++
	c.push(event{c.now + max(d, 0), c.seq, do})
}

// step runs the next event. If no event is due by until, it advances the time to until and returns
// false.
func (c *scheduler) step(until ns) bool {
	if len(c.events) == 0 || c.events[0].at > until {
		c.now = max(c.now, until)
		return false
	}
	e := c.pop()
	c.now = e.at
	c.ran++
	e.do()
	return true
}

func (c *scheduler) push(e event) {
	h := append(c.events, e)
	i := len(h) - 1
	for i > 0 {
		up := (i - 1) / 2
		if !h[i].before(&h[up]) {
			break
		}
		h[i], h[up] = h[up], h[i]
		i = up
	}
	c.events = h
}

func (c *scheduler) pop() event {
	h := c.events
	top := h[0]
	n := len(h) - 1
	h[0] = h[n]
	h[n] = event{}
	h = h[:n]
	for i := 0; ; {
		l := 2*i + 1
		if l >= n {
			break
		}
		if r := l + 1; r < n && h[r].before(&h[l]) {
			l = r
		}
		if !h[l].before(&h[i]) {
			break
		}
		h[i], h[l] = h[l], h[i]
		i = l
	}
	c.events = h
	return top
}

// between returns a uniformly random value in [lo, hi].
func (c *scheduler) between(lo, hi ns) ns {
	if hi <= lo {
		return lo
	}
	return lo + c.rng.Int64N(hi-lo+1)
}

// upTo returns a uniformly random value in [0, d).
func (c *scheduler) upTo(d ns) ns {
	if d <= 0 {
		return 0
	}
	return c.rng.Int64N(d)
}

// chance returns true with probability p. It draws no number if p is 0, so a disabled fault does
// not change the run of a seed.
func (c *scheduler) chance(p float64) bool { return p > 0 && c.rng.Float64() < p }

// every runs do at exponentially distributed intervals until end. A mean of 0 disables it.
func (c *scheduler) every(mean time.Duration, end ns, do func()) {
	if mean <= 0 {
		return
	}
	c.after(ns(c.rng.ExpFloat64()*float64(mean)), func() {
		if c.now > end {
			return
		}
		do()
		c.every(mean, end, do)
	})
}

// regularly is like every, but its intervals are between 0.5 and 1.5 times the mean.
func (c *scheduler) regularly(mean time.Duration, end ns, do func()) {
	c.after(ns(mean)/2+c.upTo(ns(mean)), func() {
		if c.now > end {
			return
		}
		do()
		c.regularly(mean, end, do)
	})
}
