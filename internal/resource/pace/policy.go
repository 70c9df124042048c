package pace

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Class is a kind of paced work. All workers of a class share one CPU allowance.
type Class int

// The classes. Rule M7 lists the work of each.
const (
	Scan Class = iota
	Listing
	Commit
	Transfer
	Snapshot
	Burst
	Flush
	Compaction
	Classes // the number of classes
)

// classes holds the fraction of the node's CPUs that each class may use however busy they are. Work
// that a client waits for gets the most, because it holds memory, and its timeouts assume a few MiB
// per second (replication.ExtraTimeout).
var classes = [Classes]struct {
	name  string
	share float64
	bulk  bool // see Controller.YieldForBatch
}{
	Scan:       {"scan", 0.25, false},
	Listing:    {"listing", 0.15, true},
	Commit:     {"commit", 0.15, true},
	Transfer:   {"transfer", 0.15, true},
	Snapshot:   {"snapshot", 0.125, false},
	Burst:      {"burst", 0.125, true},
	Flush:      {"flush", 0.05, false},
	Compaction: {"compaction", 0.1, false},
}

func (c Class) String() string { return classes[c].name }

const (
	sliceMin = 500 * time.Microsecond // usual working time between two yields
	sliceMax = 5 * time.Millisecond   // a short request may wait for a whole slice at each of its steps
	// A yield that takes longer than yieldLate indicates contention. With an idle CPU a yield takes
	// 5 to 50 µs; on busy CPUs half of the yields exceed yieldLate.
	yieldLate = 200 * time.Microsecond
	pauseMin  = 2 * time.Millisecond  // shorter pauses are combined; timers have 1 ms resolution
	pauseMax  = 50 * time.Millisecond // lets each worker progress, however many its class has
	creditMax = 10 * time.Millisecond // most idle time or oversleeping that counts as a pause
	// The estimate is multiplied by spareDown after a late yield, and by spareUp after any other. It
	// settles where a third of the yields are late.
	spareDown = 0.7
	spareUp   = 1.2
	spareMin  = 0.01 // below every share; a lower estimate would only recover more slowly
	// deferredShare is the fraction of a quota below one CPU that a deferrable worker may use unless it
	// is more urgent. A flush and a compaction together leave most of the quota to requests.
	deferredShare = 0.15
)

// policy decides how long workers pause. It is deterministic, and reads no clock.
type policy struct {
	cpus     float64
	spare    float64 // estimate of the fraction of the CPUs that a class can use without contention
	accounts [Classes]account
}

// sample describes one slice of work and the yield after it.
type sample struct {
	class           Class
	now             kv.Instant // the end of the yield
	worked, yielded time.Duration
	urgency         float64 // the result of Pacer.Urgency, or 0
	deferrable      bool
}

// account is the time until which the work so far has used up an allowance.
type account struct{ until kv.Instant }

// charge adds a slice at an allowance of the given number of CPUs, and returns the pause that is
// due.
//
// Work of 1 ms at a quarter of a CPU, for example, uses up 4 ms of the allowance, and the worker
// sleeps for the part that has not passed yet. An idle period earns a credit of at most creditMax,
// and the debt never exceeds what one pause can repay.
func (a *account) charge(s sample, cpus float64) time.Duration {
	from := max(a.until, s.now.Add(-s.worked-s.yielded-creditMax))
	a.until = min(from.Add(time.Duration(float64(s.worked)/cpus)), s.now.Add(pauseMax))
	return time.Duration(a.until - s.now)
}

// next returns a worker's pause and the length of its next slice. own is the worker's account.
func (p *policy) next(s sample, own *account) (pause, slice time.Duration) {
	if p.cpus < 1 && s.deferrable {
		// One worker can exhaust such a quota while its yields find an idle CPU. The kernel then
		// suspends the whole node, which delays every transaction that involves it.
		return own.charge(s, max(s.urgency, deferredShare)*p.cpus), sliceMin
	}
	if s.yielded > yieldLate {
		p.spare = max(p.spare*spareDown, spareMin)
	} else {
		p.spare = min(p.spare*spareUp, 1)
		if p.spare == 1 {
			return 0, sliceMin
		}
	}
	cpus := max(p.cpus, 1) // the timeouts of clients and peers do not grow with a smaller quota
	least := classes[s.class].share * cpus
	pause = p.accounts[s.class].charge(s, max(least, p.spare*cpus))
	// The worker may continue as soon as either its class's allowance or its own permits.
	if s.urgency > 0 {
		pause = min(pause, own.charge(s, s.urgency))
	}
	// The account keeps the debt, so it adds to a later pause.
	if pause < pauseMin {
		pause = 0
	}
	// On starved CPUs the yields alone would keep the worker below its share, so it yields less
	// often. It never works for longer than it has just let others work, less its debt.
	//
	// A worker that alternates between a slice and a yield gets the share slice/(slice+yield).
	// Solving that for the share least gives the factor least/(1-least), which is 1 at 0.5.
	least = min(max(least, s.urgency), 0.5)
	return pause, min(max(time.Duration(float64(s.yielded-pause)*least/(1-least)), sliceMin), sliceMax)
}
