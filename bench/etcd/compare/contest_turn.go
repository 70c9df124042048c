package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// drainMax is how long after the end of its turn a transaction may take before it fails.
const drainMax = 10 * time.Second

// contestWarmUpMax limits the warm-up of a long turn, in which connections and queues only fill.
const contestWarmUpMax = 3 * time.Second

// turnCounts describes one turn of an entrant. Only the rate is limited to the measured window,
// because the transactions that need the most attempts tend to end after it.
type turnCounts struct {
	rate                        float64 // commits per second
	commits, attempts, failures int
	most                        int // attempts of one transaction
	drain                       time.Duration
	firstErr, corruption        error
}

// attemptsPerCommit is infinite without a commit, so that such a round counts in a median.
func (t turnCounts) attemptsPerCommit() float64 { return float64(t.attempts) / float64(t.commits) }

func (t turnCounts) String() string {
	return fmt.Sprintf("%6s commits/s  %s attempts/commit, at most %d  failures %d  drained in %.1f s",
		format(t.rate), format(t.attemptsPerCommit()), t.most, t.failures, t.drain.Seconds())
}

// run warms up, measures, and waits for the transactions in flight. It counts the commits that end
// in the window. Package load counts those that begin in it, which would credit a long queue with
// the commits of its drain.
func (e entrant) run(ctx context.Context, round int, window time.Duration) (t turnCounts) {
	start := time.Now().Add(min(window/3, contestWarmUpMax))
	end := start.Add(window)
	var mu sync.Mutex
	inWindow := 0
	loop := func(number int, grace time.Duration, more func() bool) {
		ctx, cancel := context.WithDeadline(ctx, end.Add(grace))
		defer cancel()
		for next := e.worker(round, number); more() && ctx.Err() == nil; {
			attempts, err := next(ctx)
			now, counted := time.Now(), number < e.workers
			mu.Lock()
			if counted {
				t.attempts, t.most = t.attempts+attempts, max(t.most, attempts)
			}
			switch {
			case kv.KindOf(err) == kv.Corruption:
				t.corruption = err
			case err != nil:
				t.failures, t.firstErr = t.failures+1, cmp.Or(t.firstErr, err)
			case counted:
				if t.commits++; !now.Before(start) && now.Before(end) {
					inWindow++
				}
			}
			mu.Unlock()
			if err != nil {
				pause(ctx, pollInterval)
			}
		}
	}
	var measured, background sync.WaitGroup
	var drained atomic.Bool
	for n := range e.beside {
		background.Go(func() { loop(e.workers+n, 2*drainMax, func() bool { return !drained.Load() }) })
	}
	for n := range e.workers {
		measured.Go(func() { loop(n, drainMax, func() bool { return time.Now().Before(end) }) })
	}
	measured.Wait()
	drained.Store(true)
	background.Wait()
	t.rate, t.drain = float64(inWindow)/window.Seconds(), time.Since(end)
	return t
}
