package load

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// run holds the state of a run in progress.
type run struct {
	target   Target
	options  Options
	workload workload
	id       uint64 // random; stored in every record's value
	began    time.Time
	window   window
	pulse    pulse
	stopped  time.Time // when the last worker ended
	schedule *schedule // open loop only
	workers  []*worker
	beside   *worker // background worker, excluded from the totals; may be nil
	bad      violations
	series   []Point
	usage    usageSpan
	history  *HistoryResult // list-append only
	stored   *int64         // nil unless the records were counted
	warnings []string
	begun    atomic.Int64 // operations of the measured part, if their number is limited
	enough   atomic.Bool  // there are no more operations
}

// Run loads the records, runs the workload against the target and measures it. If ctx is canceled
// during the measurement, Run returns the partial result with the context's error. A run that read
// wrong data returns the verdict INVALID and no error.
func Run(ctx context.Context, t Target, options Options) (*Result, error) {
	r, err := newRun(t, options)
	if err != nil {
		return nil, err
	}
	var loaded *LoadResult
	if !options.SkipLoad {
		if loaded, err = r.workload.load(ctx); err != nil {
			return nil, err
		}
	}
	if err := r.workload.begin(ctx); err != nil {
		return nil, err
	}
	if err := r.measure(ctx); err != nil && !errors.Is(err, context.Canceled) {
		return nil, err
	}
	interrupted := ctx.Err() != nil
	audited := r.workload.finish(ctx)
	return r.result(loaded, audited, interrupted), ctx.Err()
}

func newRun(t Target, options Options) (*run, error) {
	r := &run{target: t, options: options.WithDefaults(), id: rand.Uint64(), began: time.Now()}
	err := r.options.Validate()
	if err == nil {
		r.workload, err = newWorkload(r)
	}
	return r, err
}

// warn adds a warning to the result. It must not be called while the workers run.
func (r *run) warn(format string, args ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
}

// measure runs the warm-up and the measured part.
func (r *run) measure(ctx context.Context) error {
	// Create the jobs before the clock starts.
	start := time.Now()
	r.makeWorkers()
	start = start.Add(time.Since(start))
	r.window = window{start.Add(r.options.Warmup), start.Add(r.options.Warmup + r.options.Duration)}
	if r.options.Rate > 0 {
		r.schedule = newSchedule(start, r.window, r.options)
	}
	for _, w := range r.workers {
		w.recorder = newRecorder(r.window, r.options.Rate > 0, &r.pulse)
	}
	reporter := startReporter(ctx, r)
	var all, background sync.WaitGroup
	for _, w := range r.workers {
		all.Go(func() {
			if r.schedule != nil {
				w.openLoop(ctx)
			} else {
				w.closedLoop(ctx)
			}
		})
	}
	if r.beside != nil {
		r.beside.recorder = newRecorder(r.window, false, new(pulse))
		background.Go(func() { r.beside.closedLoop(ctx) })
	}
	all.Wait()
	r.stopped = time.Now()
	early := r.enough.Swap(true) || ctx.Err() != nil
	background.Wait()
	reporter.stop()
	if r.schedule != nil {
		r.window = r.schedule.window
	}
	// The remaining time must not count as a gap, or lower the throughput.
	if early && r.stopped.Before(r.window.end) {
		r.window.end = r.window.start.Add(max(0, r.stopped.Sub(r.window.start)))
	}
	return ctx.Err()
}

// admits counts an operation scheduled at the given time, and reports whether it is within the
// limit of Options.Operations.
func (r *run) admits(at time.Time) bool {
	return r.options.Operations == 0 || !r.window.covers(at) || r.begun.Add(1) <= int64(r.options.Operations)
}

func (r *run) makeWorkers() {
	r.workers = make([]*worker, r.options.Workers)
	for i := range r.workers {
		r.workers[i] = &worker{run: r, job: r.workload.job(i)}
	}
	if j := r.workload.beside(); j != nil {
		r.beside = &worker{run: r, job: j, every: r.options.Bank.AuditEvery}
	}
}

func (r *run) recorders() []*recorder {
	rs := make([]*recorder, len(r.workers))
	for i, w := range r.workers {
		rs[i] = w.recorder
	}
	return rs
}

// Progress describes the latest interval of a run. It is reported once per second.
type Progress struct {
	Elapsed      time.Duration // since the warm-up began
	Warmup       bool
	Seconds      float64 // length of the interval
	OpsPerSecond float64
	Ops          int64 // successes in the interval
	Errors       int64 // in the interval
	Transactions int64 // transactions that ended in the interval, including failures
	Attempts     int64 // attempts of those transactions
	Aborts       int64 // attempts aborted by a conflict
	P50, P99     time.Duration
	Max          time.Duration
}

// reporter records a Point every second, and samples resource usage at the start and end of the
// measurement.
type reporter struct {
	run  *run
	quit chan struct{}
	done sync.WaitGroup
}

const reportInterval = time.Second

func startReporter(ctx context.Context, r *run) *reporter {
	p := &reporter{run: r, quit: make(chan struct{})}
	p.done.Go(func() { p.loop(ctx) })
	return p
}

// stop ends the reporter after its last point.
func (p *reporter) stop() {
	close(p.quit)
	p.done.Wait()
}

func (p *reporter) loop(ctx context.Context) {
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	measured := time.NewTimer(time.Until(p.run.window.start))
	defer measured.Stop()
	start, last := p.run.window.start.Add(-p.run.options.Warmup), time.Now()
	meter := newUsageMeter(p.run.options.Observe)
	merged := &interval{latency: newHistogram(intervalDigits)}
	for {
		select {
		case <-measured.C:
			p.run.usage.begin(meter)
			continue
		case <-tick.C:
		case <-p.quit:
			p.run.usage.end(meter)
			if time.Since(last) >= reportInterval/2 {
				p.point(start, last, merged)
			}
			return
		}
		if ctx.Err() == nil {
			last = p.point(start, last, merged)
		}
	}
}

// point merges the workers' samples since last, appends them to the series and reports progress. It
// returns the end of the interval.
func (p *reporter) point(start, last time.Time, merged *interval) time.Time {
	now := time.Now()
	h := merged.latency
	h.Reset()
	merged.errors = 0
	merged.effort = effort{}
	for _, w := range p.run.workers {
		w.recorder.takeInterval(merged)
	}
	g := Progress{
		Elapsed: now.Sub(start), Seconds: now.Sub(last).Seconds(),
		Warmup: last.Add(now.Sub(last) / 2).Before(p.run.window.start), // for most of the interval
		Ops:    h.TotalCount(), Errors: merged.errors,
		Transactions: merged.effort.transactions, Attempts: merged.effort.attempts, Aborts: merged.effort.aborts,
		P50: micros(h.ValueAtQuantile(50)), P99: micros(h.ValueAtQuantile(99)), Max: micros(h.Max()),
	}
	g.OpsPerSecond = float64(g.Ops) / g.Seconds
	p.run.series = append(p.run.series, pointOf(g))
	if show := p.run.options.Observe.Progress; show != nil {
		show(g)
	}
	return now
}

func micros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }
