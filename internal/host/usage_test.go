package host

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestUsageCountsTurns: a loop that turns all the time is fully in use, however many CPUs there are.
func TestUsageCountsTurns(t *testing.T) {
	u := newUsage()
	now := kv.Instant(time.Hour)
	if share, ok := u.measure(now); ok {
		t.Errorf("the first look tells of a time that nobody knows: %d", share)
	}
	u.woke = time.Now().Add(-200 * time.Millisecond)
	u.sleep()
	u.woke = time.Now().Add(-100 * time.Millisecond) // and it is still awake
	if share, ok := u.measure(now.Add(usageEvery / 2)); ok {
		t.Errorf("a look too soon gives %d", share)
	}
	if share, ok := u.measure(now.Add(usageEvery)); !ok || share < 600 {
		t.Errorf("turns of 300 ms in %v are %d thousandths, %v", usageEvery, share, ok)
	}
}

// TestUsageKnowsTheLimit: a node that uses all that its container may use is fully in use.
func TestUsageKnowsTheLimit(t *testing.T) {
	for _, cpus := range []float64{0.5, 1, 4} {
		u := cpuUsage{cpus: func() float64 { return cpus }}
		now := kv.Instant(time.Hour)
		u.measure(now)
		u.cpu -= time.Duration(cpus * float64(usageEvery)) // as if so much had been used since
		if share, ok := u.measure(now.Add(usageEvery)); !ok || share < 999 {
			t.Errorf("with %v CPUs all that may be used is %d thousandths, %v", cpus, share, ok)
		}
	}
}

func TestIdleUsageSeldomReadsTheLimits(t *testing.T) {
	reads := 0
	u := cpuUsage{embedded: true, cpus: func() float64 { reads++; return 2 }}
	now := kv.Instant(time.Hour)
	for i, step := range []struct {
		after, cpu time.Duration
		reads      int
	}{{0, 0, 1}, {usageEvery, 0, 1}, {usageEvery, usageEvery, 2}, {usageEvery, 0, 2}, {idleLimitsEvery, 0, 3}} {
		now, u.cpu = now.Add(step.after), -step.cpu
		u.woke = time.Now().Add(time.Hour) // the time that the test takes must not count
		if u.measure(now); reads != step.reads {
			t.Errorf("step %d: the limits were read %d times, want %d", i, reads, step.reads)
		}
	}
}

func TestOnlyAStandingRunQueueStarves(t *testing.T) {
	now := kv.Instant(time.Hour)
	var u cpuUsage
	for i, step := range []struct {
		after    time.Duration
		runnable int
		want     bool
	}{
		{usageEvery, 100, false},
		{usageEvery, 1, false},
		{usageEvery, 100, false},
		{usageEvery, 100, true},
		{starvationLasts / 2, 0, true},
		{starvationLasts / 2, 0, false},
	} {
		now = now.Add(step.after)
		u.runnable = func() int { return step.runnable }
		if got := u.starved(now, starvedShareMin); got != step.want {
			t.Errorf("step %d: starved is %v", i, got)
		}
	}
	u.starvedUntil = now.Add(starvationLasts)
	if u.starved(now, starvedShareMin-1) {
		t.Error("a process that is nearly idle is starved")
	}
}

func TestRunQueueIsMeasured(t *testing.T) {
	var stop atomic.Bool
	var busy sync.WaitGroup
	defer busy.Wait()
	defer stop.Store(true)
	for range 2 * runnableMax * runtime.GOMAXPROCS(0) {
		busy.Go(func() {
			for !stop.Load() {
				runtime.Gosched()
			}
		})
	}
	if n := runnablePerCPU(); n <= runnableMax {
		t.Errorf("%d goroutines per CPU wait to run", n)
	}
}

func TestOnlySustainedThrottlingCounts(t *testing.T) {
	periods, throttled := int64(1000), int64(1000) // before the process started
	x := throttling{read: func() (int64, int64) { return periods, throttled }}
	for i, step := range []struct {
		calls, ofFive int64
		used          float64
		want          bool
	}{{1, 0, 0, false}, {1, 5, 1, false}, {20, 0, 0, false}, {20, 1, 0.2, true}, {1, 0, 0.2, false}, {20, 5, 0.1, false}, {1, 5, 1, true}} {
		var got bool
		for range step.calls {
			periods, throttled = periods+5, throttled+step.ofFive
			got = x.frequent(step.used)
		}
		if got != step.want {
			t.Errorf("step %d: frequent is %v", i, got)
		}
	}
}
