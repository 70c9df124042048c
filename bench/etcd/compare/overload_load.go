package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// The behavior of the application, which is the same for all subjects.
const (
	attemptDeadline = time.Second
	attemptsMax     = 5
	// backoffFirst bounds the random pause before the second attempt. The bound then doubles.
	backoffFirst = 100 * time.Millisecond
)

// The bounds of the generator. An arrival beyond them is skipped, and does not count as offered.
const (
	arrivalRateMax = 1_000_000
	requestsMax    = 100_000                // in progress
	arrivalLagMax  = 100 * time.Millisecond // behind the schedule
)

// slotLength is the resolution at which a flood counts.
const slotLength = 100 * time.Millisecond

// operation makes one attempt of the request with the number n.
type operation func(ctx context.Context, n int) error

// tally holds the counts of a period.
type tally struct {
	arrived   int
	prompt    int       // requests among those whose first attempt succeeded, whenever it ended
	completed int       // attempts that succeeded within their deadline
	unclear   int       // attempts that timed out, or failed in any other way than a refusal
	latencies []float64 // of the completed attempts, in ms
	refusals  []float64 // latencies of the definite refusals, in ms
}

// flood sends the requests of an application that has deadlines and retries.
type flood struct {
	do       operation
	numbers  *atomic.Int64 // of the requests; shared by all floods of a cluster
	attempts int           // of each request, at most
	began    time.Time
	ctx      context.Context
	cancel   context.CancelFunc
	group    sync.WaitGroup
	active   atomic.Int64 // requests of the open loop in progress

	mu                       sync.Mutex
	slots                    []tally
	lastRefusal, lastUnclear error
}

// newFlood returns a flood that has no requests yet. The caller must call stop.
func newFlood(ctx context.Context, do operation, numbers *atomic.Int64) *flood {
	f := &flood{do: do, numbers: numbers, attempts: attemptsMax, began: time.Now()}
	f.ctx, f.cancel = context.WithCancel(ctx)
	return f
}

// stop abandons the requests in progress, without counting them as failures.
func (f *flood) stop() {
	f.cancel()
	f.group.Wait()
}

// openLoop starts requests as a Poisson process with a rate per second, however many are in progress.
func (f *flood) openLoop(rate float64) {
	f.group.Go(func() {
		for due := f.began; f.ctx.Err() == nil; {
			due = due.Add(time.Duration(rand.ExpFloat64() / min(rate, arrivalRateMax) * float64(time.Second)))
			early := time.Until(due)
			if early > 0 {
				pause(f.ctx, max(early, time.Millisecond)) // a timer for each arrival would cost more than the request
			}
			if -early > arrivalLagMax || f.active.Load() >= requestsMax {
				continue
			}
			f.active.Add(1)
			f.group.Go(func() {
				defer f.active.Add(-1)
				f.request()
			})
		}
	})
}

// closedLoop starts clients that each send one request after another.
func (f *flood) closedLoop(clients int) {
	for range clients {
		f.group.Go(func() {
			for f.ctx.Err() == nil {
				f.request()
			}
		})
	}
}

// request makes attempts until one succeeds, or f.attempts have failed.
func (f *flood) request() {
	n, arrived := int(f.numbers.Add(1)), time.Now()
	f.count(arrived, func(t *tally) { t.arrived++ })
	for attempt := range f.attempts {
		advice, ok := f.attempt(n)
		if ok && attempt == 0 {
			f.count(arrived, func(t *tally) { t.prompt++ })
		}
		if ok || attempt == f.attempts-1 {
			return
		}
		if pause(f.ctx, advice+rand.N(backoffFirst<<attempt)); f.ctx.Err() != nil {
			return
		}
	}
}

// attempt reports whether one attempt succeeded in time, or else how long the server advises to wait.
func (f *flood) attempt(n int) (advice time.Duration, ok bool) {
	began := time.Now()
	ctx, cancel := context.WithDeadline(f.ctx, began.Add(attemptDeadline))
	defer cancel()
	err := f.do(ctx, n)
	if f.ctx.Err() != nil {
		return 0, false
	}
	took := time.Since(began)
	if err == nil && took > attemptDeadline {
		err = context.DeadlineExceeded
	}
	advice, refused := refusalOf(err)
	f.count(began.Add(took), func(t *tally) {
		switch ms := 1000 * took.Seconds(); {
		case err == nil:
			t.completed, t.latencies = t.completed+1, append(t.latencies, ms)
		case refused:
			t.refusals, f.lastRefusal = append(t.refusals, ms), err
		default:
			t.unclear, f.lastUnclear = t.unclear+1, err
		}
	})
	return advice, err == nil
}

// count applies change to the slot of a moment, while it holds f.mu.
func (f *flood) count(at time.Time, change func(*tally)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	slot := int(at.Sub(f.began) / slotLength)
	for len(f.slots) <= slot {
		f.slots = append(f.slots, tally{})
	}
	change(&f.slots[slot])
}

// between returns the counts of a period, whose ends are relative to the flood's beginning.
func (f *flood) between(from, to time.Duration) (sum tally) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := int(from / slotLength); i < min(int(to/slotLength), len(f.slots)); i++ {
		t := f.slots[i]
		sum.arrived, sum.prompt = sum.arrived+t.arrived, sum.prompt+t.prompt
		sum.completed, sum.unclear = sum.completed+t.completed, sum.unclear+t.unclear
		sum.latencies, sum.refusals = append(sum.latencies, t.latencies...), append(sum.refusals, t.refusals...)
	}
	return sum
}

// await returns once the flood has run for d.
func (f *flood) await(d time.Duration) { pause(f.ctx, time.Until(f.began.Add(d))) }

// Service is normal while normalShare of the arrivals succeed at their first attempt.
const (
	normalShare  = 0.9
	normalWindow = 2 * time.Second
)

// normalFrom reports whether service was normal in the slot at t, and in the window that begins there.
// It first waits until the first attempts of that window have ended.
func (f *flood) normalFrom(t time.Duration) bool {
	f.await(t + normalWindow + attemptDeadline)
	normal := func(x tally) bool { return x.arrived > 0 && float64(x.prompt) >= normalShare*float64(x.arrived) }
	return normal(f.between(t, t+slotLength)) && normal(f.between(t, t+normalWindow))
}
