// Package pace throttles long-running work, such as scans, flushes and large commits, while other
// goroutines or processes are waiting for a CPU (docs/adr/0020-scans-give-way.md).
package pace

import (
	"runtime"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Parameters for throttling. When CPUs are scarce, long-running work
// increases the latency of short requests. It therefore runs in slices and yields to
// other goroutines and processes after each one. A slow yield shows that others are waiting for a
// CPU; the worker then reduces its CPU share by sleeping.
const (
	paceSlice = 500 * time.Microsecond // approximate working time between two yields
	// A yield that takes longer than paceLate indicates contention. With an idle CPU a yield takes
	// 5 to 50 µs; on busy CPUs half of the yields exceed paceLate.
	paceLate     = 200 * time.Microsecond
	paceWorkMax  = 4 * paceSlice         // most work counted per slice, which may include I/O waits
	paceRestMin  = 2 * time.Millisecond  // shorter sleeps are combined; timers have 1 ms resolution
	paceRestMax  = 50 * time.Millisecond // longest single sleep
	paceAgeMax   = time.Second           // reads older than this are not throttled: a client waits
	paceShareMin = 0.02                  // minimum share of one CPU
	// paceDown multiplies a worker's CPU share after a slice of work with CPU contention, and
	// paceUp after one without. The share settles where a third of the slices see contention.
	paceDown = 0.7
	paceUp   = 1.2
	// paceUpInBulk replaces paceUp during bulk work, when several workers are active and a short request
	// meets the contention of each. Their shares then settle at a tenth of the slices.
	paceUpInBulk = 1.04
)

// Pacer limits the CPU share of one worker while others are waiting for a CPU. It is not safe for
// concurrent use.
type Pacer struct {
	now   func() kv.Instant
	yield func() // lets other goroutines and processes run
	// Least returns the minimum CPU share at a given time. If it is nil, the minimum is
	// paceShareMin, and reads older than paceAgeMax are not throttled.
	Least func(kv.Instant) float64
	// Awaited, if not nil, reports whether a client waits for the work. The minimum share is then
	// bulkShareMin.
	Awaited func() bool
	asked   kv.Instant          // arrival time of the current read
	Slept   time.Duration       // total time slept
	sleep   func(time.Duration) // sleeps for about the given time
	Share   float64             // share of one CPU, from paceShareMin to 1
	worked  time.Duration       // working time since the last yield
	extra   time.Duration       // added to paceSlice until the next yield
	owed    time.Duration       // sleep that is due; negative after oversleeping
	bulk    bool                // created by Bulk or Stage: a long yield counts as sleep
	burst   burst               // used if bulk is set
	began   kv.Instant          // when work last resumed
}

func New(now func() kv.Instant, sleep func(time.Duration)) *Pacer {
	return &Pacer{now: now, sleep: sleep, Share: 1, yield: func() { runtime.Gosched(); Yield() }}
}

// The minimum shares of one CPU for work that a client waits for. Its timeout assumes a few MiB per
// second (replication.ExtraTimeout).
const (
	bulkShareMin = 0.25
	// stageShareMin is lower because the stages of consecutive commits run at the same time.
	stageShareMin = bulkShareMin / 2
)

// Bulk returns a Pacer for work that a client waits for. It allows at least bulkShareMin of a CPU,
// and needs no call of Begin.
func Bulk(sleep func(time.Duration)) *Pacer { return newBulk(bulkShareMin, sleep) }

// Stage is like Bulk, for the upload, the log write or the application of a large commit.
func Stage(sleep func(time.Duration)) *Pacer { return newBulk(stageShareMin, sleep) }

func newBulk(share float64, sleep func(time.Duration)) *Pacer {
	began := time.Now()
	p := New(func() kv.Instant { return kv.Instant(time.Since(began)) }, sleep)
	p.bulk, p.Least = true, func(kv.Instant) float64 { return share }
	return p
}

// Begin resumes work after an idle period. That counts as sleep only for awaited work, whose client
// leaves the worker idle between its pages. asked is the arrival time of the read.
func (p *Pacer) Begin(asked kv.Instant) {
	now := p.now()
	if p.awaited() {
		p.owed = max(p.owed-time.Duration(now-p.began), -paceRestMax)
	}
	p.began, p.asked = now, asked
}

func (p *Pacer) awaited() bool { return p.Awaited != nil && p.Awaited() }

// byteCost is the approximate CPU time that both ends of a connection spend on one byte.
const byteCost = 2 * time.Nanosecond

// Transferred throttles the worker by the estimated CPU cost of bytes that it has sent or received.
func (p *Pacer) Transferred(bytes int) { p.Spend(time.Duration(bytes) * byteCost) }

// Spend is like Pause, for work that cannot be timed because it happens elsewhere or includes waits
// for the network. cost is the caller's estimate of its CPU time.
func (p *Pacer) Spend(cost time.Duration) {
	p.Begin(p.now())
	p.worked += cost
	p.Pause()
}

// Working returns the current time minus the time slept, that is, a clock that stops during sleeps.
func (p *Pacer) Working() kv.Instant { return p.now().Add(-p.Slept) }

// Pause is called by the worker between steps. If it has worked for paceSlice since the last yield,
// Pause yields the CPU, adjusts the CPU share, and sleeps if the share requires it.
func (p *Pacer) Pause() {
	now := p.now()
	p.worked += time.Duration(now - p.began)
	if p.began = now; p.worked < paceSlice+p.extra {
		return
	}
	if p.Least == nil && time.Duration(now-p.asked) > paceAgeMax {
		p.worked = 0 // when CPUs are starved, yields alone would throttle the read
		return
	}
	if p.bulk {
		p.burst.add(now, p.worked)
	}
	p.yield()
	p.began = p.now()
	yielded := time.Duration(p.began - now)
	if p.bulk && yielded > paceRestMin {
		// When CPUs are starved, one yield lasts as long as many sleeps, so count it as sleep.
		p.Share, p.owed = p.Least(p.began), 0
		p.worked = paceSlice - time.Duration(float64(yielded)*p.Share/(1-p.Share))
		return
	}
	switch {
	case yielded > paceLate:
		p.Share = max(paceShareMin, p.Share*paceDown)
	case InBulk():
		p.Share = min(1, p.Share*paceUpInBulk)
	default:
		p.Share = min(1, p.Share*paceUp)
	}
	share := p.Share
	if p.Least != nil {
		share = max(share, p.Least(p.began))
	}
	worked := min(p.worked, p.extra+paceWorkMax)
	if p.worked, p.extra = 0, 0; p.awaited() {
		// On busy CPUs, the yields alone can keep the worker below its minimum share. They
		// therefore count as sleep, and a worker that has rested too long gets a longer slice.
		share, p.owed = max(share, bulkShareMin), max(p.owed-yielded, -paceRestMax)
		p.extra = min(max(-p.owed, 0)/4, paceWorkMax-paceSlice)
	}
	if p.owed = min(p.owed+time.Duration(float64(worked)*(1/share-1)), paceRestMax); p.owed < paceRestMin {
		return
	}
	p.sleep(p.owed)
	now = p.now()
	rested := time.Duration(now - p.began)
	p.Slept += rested
	p.owed = max(p.owed-rested, -paceRestMin)
	p.began = now
}

// Sleeper returns a sleep function for one goroutine. The function returns early once ended is
// closed.
func Sleeper(ended <-chan struct{}) func(time.Duration) {
	t := time.NewTimer(0)
	return func(d time.Duration) {
		t.Reset(d)
		select {
		case <-t.C:
		case <-ended:
		}
	}
}
