// Package pace throttles long-running work, such as scans, flushes and large commits, while other
// goroutines or processes are waiting for a CPU. A node has one Controller, which holds the policy,
// and each worker has a Pacer, which measures and sleeps. Rule M7 of docs/design/memory.md is the
// specification.
package pace

import (
	"cmp"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Controller divides the CPU time of one node among the classes. It is safe for concurrent use.
type Controller struct {
	start  time.Time
	yield  func() // lets other goroutines and processes run
	paused [Classes]atomic.Int64

	mu          sync.Mutex
	policy      policy
	bulkDrained atomic.Int64 // the kv.Instant at which the bucket of bulk work is empty; read without mu
}

// NewController returns the Controller of a node with the given number of CPUs.
func NewController(cpus float64) *Controller {
	return &Controller{
		start: time.Now(), yield: func() { runtime.Gosched(); Yield() }, policy: policy{cpus: cpus, spare: 1},
	}
}

func (c *Controller) now() kv.Instant { return kv.Instant(time.Since(c.start)) }

// Paused returns the total time that the workers of a class have slept.
func (c *Controller) Paused(class Class) time.Duration { return time.Duration(c.paused[class].Load()) }

// Pacer returns the Pacer for a worker that starts now. It stops sleeping once done, which may be
// nil, is closed. If c is nil, as in a server without a host, the worker is paced on its own.
func (c *Controller) Pacer(class Class, done <-chan struct{}) *Pacer {
	if c == nil {
		c = NewController(float64(runtime.GOMAXPROCS(0)))
	}
	return &Pacer{controller: c, class: class, done: done, slice: sliceMin, began: c.now()}
}

// Pacer throttles one worker. It is not safe for concurrent use.
type Pacer struct {
	// Urgency, if set, returns the share of one CPU that this worker needs, whatever its class has
	// used. At 1 the worker neither yields nor sleeps.
	Urgency func(now kv.Instant) float64
	// Meanwhile, if set, is called about once per millisecond of sleep.
	Meanwhile func()
	// PauseMax, if set, shortens the pauses of a worker that also serves short requests.
	PauseMax time.Duration
	// Deferrable, if set, reports whether no request waits for the work.
	Deferrable func() bool

	controller    *Controller
	class         Class
	done          <-chan struct{}
	account       account
	began         kv.Instant    // when work last resumed
	worked, slice time.Duration // the worker yields once it has worked for slice
	slept         time.Duration
}

const (
	stepMax  = 2 * time.Millisecond // most work counted per timed step, which may include I/O waits
	byteCost = 2 * time.Nanosecond  // approximate CPU time of both ends of a connection per byte
)

// Resume excludes the time since the last step from the work.
func (p *Pacer) Resume() { p.began = p.controller.now() }

// Working reads a clock that stops while the worker sleeps.
func (p *Pacer) Working() kv.Instant { return p.controller.now().Add(-p.slept) }

// Pause ends a step of work. At the end of a slice it yields, and sleeps if the policy requires it.
func (p *Pacer) Pause() {
	began := p.began
	p.Resume()
	p.Spend(min(time.Duration(p.began-began), stepMax))
}

// Transferred calls Spend with the estimated cost of sending or receiving bytes.
func (p *Pacer) Transferred(bytes int) { p.Spend(time.Duration(bytes) * byteCost) }

// Spend is like Pause, for work that cannot be timed because it happens elsewhere or includes waits
// for the network. cost is the caller's estimate of its CPU time.
func (p *Pacer) Spend(cost time.Duration) {
	p.worked += cost
	if p.worked < p.slice {
		return
	}
	c, s := p.controller, sample{class: p.class, worked: p.worked, deferrable: p.Deferrable != nil && p.Deferrable()}
	if classes[p.class].bulk {
		c.addBulk(p.worked)
	}
	p.worked = 0
	if p.Urgency != nil {
		s.urgency = p.Urgency(c.now())
		if s.urgency >= 1 {
			return
		}
	}
	before := c.now()
	c.yield()
	s.now = c.now()
	s.yielded = time.Duration(s.now - before)
	c.mu.Lock()
	pause, slice := c.policy.next(s, &p.account)
	c.mu.Unlock()
	p.slice = slice
	p.Sleep(min(pause, cmp.Or(p.PauseMax, pauseMax)))
}

// Sleep pauses the worker for d, even if the CPUs are idle.
func (p *Pacer) Sleep(d time.Duration) {
	p.Resume()
	from, step := p.began, d
	if p.Meanwhile != nil {
		step = time.Millisecond
	}
	for ; p.began < from.Add(d); p.Resume() {
		select {
		case <-time.After(step):
		case <-p.done:
			return
		}
		if p.Meanwhile != nil {
			p.Meanwhile()
		}
	}
	p.slept += time.Duration(p.began - from)
	p.controller.paused[p.class].Add(int64(p.began - from))
}
