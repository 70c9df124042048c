package host

import (
	"runtime"
	runtimemetrics "runtime/metrics"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/kv"
)

const (
	usageEvery = 500 * time.Millisecond
	// Below idleShare thousandths of utilization, throttling never counts as frequent, and the files
	// with the CPU limits are read only once per idleLimitsEvery.
	idleShare       = 50
	idleLimitsEvery = 5 * time.Second
)

// cpuUsage measures CPU utilization as seen by one event loop. A loop can use only one CPU, so the
// result is the larger of the process's utilization and the fraction of time that the loop was
// busy.
type cpuUsage struct {
	embedded bool // the process's CPU time includes an application's, so only the loop counts

	at    kv.Instant     // time of the last measurement
	cpu   time.Duration  // CPU time of the process at that time
	awake time.Duration  // time the loop worked from the last measurement until it last woke
	woke  time.Time      // when the loop last woke up
	cpus  func() float64 // returns the number of CPUs that the process may use now

	limitsAt   kv.Instant // when the limits were last read
	capacity   int        // thousandths of a CPU at the last measurement
	throttling throttling

	runnable     func() int // returns the number of goroutines per CPU that wait to run
	queued       bool       // the last result of runnable exceeded runnableMax
	starvedUntil kv.Instant
}

// throttling detects that the process often exhausts its CPU quota. Requests then wait for the next
// scheduling period, even if the average utilization is low.
type throttling struct {
	read               func() (periods, throttled int64) // cumulative counts; may be nil
	periods, throttled int64
	share              float64 // smoothed fraction of the periods that were throttled
}

// frequent reports whether over a tenth of the periods were throttled, both since the last call and
// in the last few seconds. A single burst, such as a garbage collection, does not count. Neither does
// a quota that other processes exhaust: used is the fraction of its CPUs that this process has used
// since the last call, and must explain at least half of the throttled periods.
func (t *throttling) frequent(used float64) bool {
	if t.read == nil {
		return false
	}
	periods, throttled := t.read()
	latest := 0.0
	if t.periods != 0 && periods > t.periods {
		latest = float64(throttled-t.throttled) / float64(periods-t.periods)
	}
	t.periods = periods
	t.throttled = throttled
	t.share += (latest - t.share) / 16
	share := min(latest, t.share)
	return share > 0.1 && 2*used >= share
}

func newUsage() cpuUsage {
	limits := cgroup.Self()
	return cpuUsage{cpus: limits.CPUs, throttling: throttling{read: limits.Throttled}, runnable: runnablePerCPU}
}

const (
	// runnableMax is the number of goroutines per CPU that may wait to run before a process counts as short
	// of CPU time.
	runnableMax = 8
	// starvationLasts bridges the time in which refusals keep the run queue short. Otherwise each
	// relief would admit the whole flood again.
	starvationLasts = 10 * time.Second
	// starvedShareMin is the utilization, in thousandths, below which a process is not starved. Its calls
	// are then waiting for something else, such as an election.
	starvedShareMin = 100
)

// saturated reports whether a process with the given utilization is short of CPU time (rule M13).
func (u *cpuUsage) saturated(now kv.Instant, share int) bool {
	return u.starved(now, share) || share >= saturatedShare
}

// starved reports whether many goroutines have recently waited to run, at two successive calls. A process
// that competes with others for its CPUs is then saturated, however small its share of them is. One sample
// would not do, because a batch of responses wakes many goroutines at once.
func (u *cpuUsage) starved(now kv.Instant, share int) bool {
	if u.embedded {
		return false
	}
	before := u.queued
	u.queued = u.runnable() > runnableMax
	if before && u.queued {
		u.starvedUntil = now.Add(starvationLasts)
	}
	return now < u.starvedUntil && share >= starvedShareMin
}

func runnablePerCPU() int {
	sample := []runtimemetrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	runtimemetrics.Read(sample)
	return int(sample[0].Value.Uint64()) / runtime.GOMAXPROCS(0)
}

// wake records that the loop has started working, and sleep that it is about to block. A loop that
// always has work calls neither, so it pays for no clock readings.
func (u *cpuUsage) wake() { u.woke = time.Now() }

func (u *cpuUsage) sleep() { u.awake += time.Since(u.woke) }

// measure returns the utilization since the last measurement, in thousandths. ok is false for the
// first measurement and if less than usageEvery has passed.
func (u *cpuUsage) measure(now kv.Instant) (share int, ok bool) {
	span := time.Duration(now - u.at)
	if span < usageEvery {
		return 0, false
	}
	var r syscall.Rusage
	if !u.embedded && syscall.Getrusage(syscall.RUSAGE_SELF, &r) != nil {
		return 0, false
	}
	cpu := time.Duration(r.Utime.Nano() + r.Stime.Nano())
	u.sleep() // count the busy time up to now
	u.wake()
	if u.capacity > 0 && now < u.limitsAt.Add(idleLimitsEvery) {
		process := (cpu - u.cpu) * 1000 / time.Duration(u.capacity)
		share = int(1000 * max(process, u.awake) / span)
		if share < idleShare {
			u.at = now
			u.cpu = cpu
			u.awake = 0
			return share, true
		}
	}
	u.limitsAt = now
	cpus := u.cpus()
	process := time.Duration(float64(cpu-u.cpu) / cpus)
	first := u.at == 0
	share = int(1000 * max(process, u.awake) / span)
	frequent := u.throttling.frequent(float64(process) / float64(span))
	if frequent {
		share = 1000
	}
	u.at = now
	u.cpu = cpu
	u.awake = 0
	u.capacity = int(1000 * cpus)
	return share, !first
}
