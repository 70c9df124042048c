package load

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Histograms record microseconds, from 1 to latencyMax, with three significant digits. A longer
// latency is recorded as latencyMax and counted in tally.overflow.
const (
	latencyMax     = 10 * time.Minute
	latencyDigits  = 3
	intervalDigits = 1 // enough for a progress line, and cheap to merge every second
)

// sample is one finished operation.
type sample struct {
	kind     kind
	intended time.Time // scheduled start; in a closed loop, the actual start
	sent     time.Time
	done     time.Time
	attempts Attempts // zero except for transactions and read-modify-writes
	values   Values
	err      error
	errKind  string
	skip     bool // excluded from all figures
}

// errorKey groups errors by operation kind and error kind.
type errorKey struct {
	kind kind
	err  string
}

// failures counts the errors of one errorKey.
type failures struct {
	count   int64
	example error
}

// addFailures adds f to the errors of k.
func (t *tally) addFailures(k errorKey, f failures) {
	f.count += t.errors[k].count
	t.errors[k] = f
}

// effort counts the attempts and aborts of transactions, including failed transactions.
type effort struct{ transactions, attempts, aborts int64 }

// add counts one operation. An operation without attempts is not a transaction, and is ignored.
func (e *effort) add(a Attempts) {
	if a.Made == 0 {
		return
	}
	e.transactions++
	e.attempts += int64(a.Made)
	e.aborts += int64(a.Aborted)
}

func (e *effort) merge(o effort) {
	e.transactions += o.transactions
	e.attempts += o.attempts
	e.aborts += o.aborts
}

// perTransaction returns the mean attempts per transaction, or 0 if there were no transactions.
func (e effort) perTransaction() float64 {
	return float64(e.attempts) / float64(max(1, e.transactions))
}

// tally holds the measurements of one worker, or the sum over several workers.
type tally struct {
	response [kindCount]*hdrhistogram.Histogram // done - intended
	service  [kindCount]*hdrhistogram.Histogram // done - sent; open loop only
	errors   map[errorKey]failures
	effort   [kindCount]effort
	values   [kindCount]Values // of the successes
	gap      time.Duration     // the longest that a success has ended
	overflow int64
	lastDone time.Time
	lag      lag
}

// lag is the operation that shows how far an open loop had fallen behind. That is the quickest one of
// the run's last tenth, because a backlog delays all of them, whereas a brief stall does not. A run
// that ends earlier has its last operation.
type lag struct {
	intended time.Time // at most the start of the last tenth
	latency  time.Duration
	kind     kind
}

func (l *lag) merge(o lag) {
	if o.intended.After(l.intended) || o.intended.Equal(l.intended) && o.latency < l.latency {
		*l = o
	}
}

// window is the measured part of a run.
type window struct{ start, end time.Time }

func (w window) covers(t time.Time) bool { return !t.Before(w.start) && t.Before(w.end) }

func (w window) length() time.Duration { return w.end.Sub(w.start) }

// pulse holds the time of the latest success of any worker, counted from the start of the window.
type pulse struct{ latest atomic.Int64 }

// beat records a success, and returns the length of the gap that it ends.
func (p *pulse) beat(at time.Duration) time.Duration {
	for {
		before := p.latest.Load()
		if int64(at) <= before || p.latest.CompareAndSwap(before, int64(at)) {
			return max(0, at-time.Duration(before))
		}
	}
}

// recorder collects the samples of one worker. Its lock is contended only once per second, when the
// reporter calls takeInterval.
type recorder struct {
	window window
	open   bool
	pulse  *pulse

	mu       sync.Mutex
	tally    tally
	interval interval
}

// interval holds the measurements since the last progress report.
type interval struct {
	latency *hdrhistogram.Histogram
	errors  int64
	effort  effort
}

func newRecorder(w window, open bool, p *pulse) *recorder {
	return &recorder{
		window: w, open: open, pulse: p,
		tally:    tally{errors: map[errorKey]failures{}},
		interval: interval{latency: newHistogram(intervalDigits)},
	}
}

func newHistogram(digits int) *hdrhistogram.Histogram {
	return hdrhistogram.New(1, latencyMax.Microseconds(), digits)
}

// record adds a sample. Progress reports include every sample, but the tally includes only
// operations that were scheduled within the measurement window.
func (r *recorder) record(s *sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := &r.tally
	r.interval.effort.add(s.attempts)
	if s.err != nil {
		r.interval.errors++
	} else {
		_ = r.interval.latency.RecordValue(clampLatency(s.done.Sub(s.intended)))
		t.gap = max(t.gap, r.pulse.beat(s.done.Sub(r.window.start)))
	}
	if !r.window.covers(s.intended) {
		return
	}
	late := lag{s.intended, s.done.Sub(s.intended), s.kind}
	if lastTenth := r.window.end.Add(-r.window.length() / 10); late.intended.After(lastTenth) {
		late.intended = lastTenth
	}
	t.lag.merge(late)
	if s.done.After(t.lastDone) {
		t.lastDone = s.done
	}
	t.effort[s.kind].add(s.attempts)
	if s.err != nil {
		t.addFailures(errorKey{s.kind, s.errKind}, failures{1, s.err})
		return
	}
	t.record(&t.response, s.kind, s.done.Sub(s.intended))
	if r.open {
		t.record(&t.service, s.kind, s.done.Sub(s.sent))
	}
	t.values[s.kind].merge(s.values)
}

func (t *tally) record(set *[kindCount]*hdrhistogram.Histogram, kind kind, d time.Duration) {
	if set[kind] == nil {
		set[kind] = newHistogram(latencyDigits)
	}
	if d > latencyMax {
		t.overflow++
	}
	_ = set[kind].RecordValue(clampLatency(d)) // cannot be out of range
}

func clampLatency(d time.Duration) int64 {
	return max(1, min(d, latencyMax).Microseconds())
}

// takeInterval adds the current interval to sum and resets it.
func (r *recorder) takeInterval(sum *interval) {
	r.mu.Lock()
	defer r.mu.Unlock()
	sum.latency.Merge(r.interval.latency)
	sum.errors += r.interval.errors
	sum.effort.merge(r.interval.effort)
	r.interval.latency.Reset()
	r.interval.errors = 0
	r.interval.effort = effort{}
}

// mergeTallies sums the tallies of all workers. The workers must have stopped.
func mergeTallies(recorders []*recorder) *tally {
	sum := &tally{errors: map[errorKey]failures{}}
	for _, r := range recorders {
		sum.add(&r.tally)
	}
	return sum
}

func (t *tally) add(o *tally) {
	for k := range o.response {
		t.response[k] = mergeHistogram(t.response[k], o.response[k])
		t.service[k] = mergeHistogram(t.service[k], o.service[k])
		t.effort[k].merge(o.effort[k])
		t.values[k].merge(o.values[k])
	}
	for k, f := range o.errors {
		t.addFailures(k, f)
	}
	t.lag.merge(o.lag)
	t.gap = max(t.gap, o.gap)
	t.overflow += o.overflow
	if o.lastDone.After(t.lastDone) {
		t.lastDone = o.lastDone
	}
}

func mergeHistogram(into, from *hdrhistogram.Histogram) *hdrhistogram.Histogram {
	if from == nil {
		return into
	}
	if into == nil {
		into = newHistogram(latencyDigits)
	}
	into.Merge(from)
	return into
}

// successes returns the number of successful operations in the measurement window.
func (t *tally) successes() int64 {
	n := int64(0)
	for _, h := range t.response {
		if h != nil {
			n += h.TotalCount()
		}
	}
	return n
}
