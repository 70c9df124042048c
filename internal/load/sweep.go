package load

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// SweepOptions configures Sweep.
type SweepOptions struct {
	P99   time.Duration   // the limit for all operations together, from their scheduled start
	Rates []float64       // the rates to try; if there are none, Sweep searches
	Begin func(o Options) // called before each run, if not nil
}

// Parameters of a sweep.
const (
	sweepDuration  = 10 * time.Second // the default for each run
	sweepFirstRate = 1000
	sweepPrecision = 0.05 // the search ends when a rate that missed is at most this much above one that held
	sweepOpsMin    = 100  // fewer operations have no 99th percentile, so no run is planned with fewer
)

// SweepResult is the report of a sweep.
type SweepResult struct {
	LimitMS float64 `json:"p99_limit_ms"`
	// Rate is the highest rate that held the limit, and Achieved is the throughput of that run. Both
	// are absent if no rate did, or if a run was INVALID.
	Rate     float64 `json:"highest_rate_per_second,omitempty"`
	Achieved float64 `json:"ops_per_second,omitempty"`
	// Missed is the lowest rate above Rate that did not hold. Without it, Rate is only a lower bound.
	Missed      float64     `json:"missed_rate_per_second,omitempty"`
	Interrupted bool        `json:"interrupted,omitempty"`
	Steps       []SweepStep `json:"steps"` // in the order in which they ran
}

// SweepStep is one run of a sweep.
type SweepStep struct {
	Miss   string  `json:"miss,omitempty"` // why the rate did not hold
	Result *Result `json:"result"`
}

// Validate checks the options, for runs with the options o.
func (s SweepOptions) Validate(o Options) error {
	if s.P99 <= 0 {
		return kv.Errorf(kv.Invalid, "a sweep needs a limit for the p99 latency, such as --p99 20ms")
	}
	for _, rate := range s.Rates {
		if !(rate > 0 && rate <= RateMax) {
			return kv.Errorf(kv.Invalid, "rate is %v operations per second, but must be more than 0 and at most %d", rate, RateMax)
		}
		if each := cmp.Or(o.Duration, sweepDuration); rate*each.Seconds() < sweepOpsMin {
			return kv.Errorf(kv.Invalid, "%v operations per second for %v are too few for a 99th percentile, which needs %d", rate, each, sweepOpsMin).
				WithRemedy(": raise --rate or --duration")
		}
	}
	return nil
}

// Sweep runs open loops to find the highest rate at which the target keeps up, fails no operation
// and holds a limit for the p99 latency. It loads the records once, and ignores the Rate and
// Operations of o. It stops after a run that is INVALID or in which everything failed. With an
// error, it returns the runs that were complete, or nil if there are none.
func Sweep(ctx context.Context, t Target, o Options, s SweepOptions) (*SweepResult, error) {
	if err := s.Validate(o); err != nil {
		return nil, err
	}
	o.Operations = 0
	o.Duration = cmp.Or(o.Duration, sweepDuration)
	o = o.WithDefaults()
	rates := slices.Compact(slices.Sorted(slices.Values(s.Rates)))
	res := &SweepResult{LimitMS: millis(s.P99)}
	for {
		o.Rate = res.next(rates, o.Duration)
		if o.Rate == 0 {
			return res, nil
		}
		if s.Begin != nil {
			s.Begin(o)
		}
		r, err := Run(ctx, t, o)
		if err != nil && r != nil && r.Verdict == VerdictInvalid { // wrong data counts even in an interrupted run
			res.add(r)
		}
		if err != nil && len(res.Steps) == 0 {
			return nil, err
		} else if err != nil {
			res.Interrupted = true
			return res, err
		}
		res.add(r)
		if r.Verdict == VerdictInvalid || r.Total.Ops == 0 && r.Total.Errors > 0 {
			return res, nil
		}
		o.SkipLoad = true
		o.Seed++ // the same seed would find the keys of the previous run in the caches
	}
}

// next returns the rate of the next run, or 0 if the sweep is complete. The search doubles or halves
// the rate until one has held and one has missed, and then bisects.
func (res *SweepResult) next(rates []float64, each time.Duration) float64 {
	least := math.Ceil(sweepOpsMin / each.Seconds())
	switch n := len(res.Steps); {
	case n < len(rates):
		return rates[n]
	case len(rates) > 0 || res.Rate == RateMax:
		return 0
	case n == 0:
		return max(sweepFirstRate, least)
	case res.Missed == 0:
		return min(2*res.Rate, RateMax)
	case res.Rate == 0 && res.Missed > least:
		return max(math.Round(res.Missed/2), least)
	case res.Rate == 0 || res.Missed-res.Rate <= max(1, sweepPrecision*res.Rate):
		return 0
	}
	return math.Round((res.Rate + res.Missed) / 2)
}

// add judges a run. Its rate is above every rate that has held.
func (res *SweepResult) add(r *Result) {
	step := SweepStep{Result: r}
	switch {
	case r.Verdict != VerdictOK:
		step.Miss = r.Verdict
	case r.Total.Errors > 0:
		step.Miss = "errors"
	case r.Total.Latency.P99MS > res.LimitMS:
		step.Miss = "too slow"
	case r.Total.Ops < sweepOpsMin: // random arrivals can fall short of the plan
		r.warn("%d operations are too few for a 99th percentile: raise the duration", r.Total.Ops)
	}
	res.Steps = append(res.Steps, step)
	switch rate := r.Settings.Rate; {
	case r.Verdict == VerdictInvalid:
		*res = SweepResult{LimitMS: res.LimitMS, Steps: res.Steps}
	case step.Miss == "":
		res.Rate = rate
		res.Achieved = r.Total.OpsPerSecond
		if res.Missed < rate {
			res.Missed = 0
		}
	case res.Missed == 0 || rate < res.Missed:
		res.Missed = rate
	}
}

// WriteFile writes the result as JSON.
func (res *SweepResult) WriteFile(path string) error { return writeJSON(path, res) }

// WriteText writes a table of the runs by rate, their warnings and the conclusion.
func (res *SweepResult) WriteText(w io.Writer) error {
	var b, warnings strings.Builder
	first := res.Steps[0].Result
	fmt.Fprintf(&b, "%s on %s: %s, %s loop\n\n", first.Settings.Workload, first.Target.Name,
		first.Settings.Subject, first.Settings.Mode)
	rows := [][]string{{"rate", "ops", "op/s", "errors", "p50 ms", "p99", "max", "result"}}
	byRate := func(a, b SweepStep) int { return cmp.Compare(a.Result.Settings.Rate, b.Result.Settings.Rate) }
	for _, s := range slices.SortedFunc(slices.Values(res.Steps), byRate) {
		rate, t := figure(s.Result.Settings.Rate), &s.Result.Total
		rows = append(rows, []string{
			rate, count(t.Ops), figure(t.OpsPerSecond), count(t.Errors),
			latencyText(t.Latency.P50MS), latencyText(t.Latency.P99MS), latencyText(t.Latency.MaxMS),
			cmp.Or(s.Miss, "held"),
		})
		for _, warning := range s.Result.Warnings {
			fmt.Fprintf(&warnings, "warning: at %s op/s: %s\n", rate, warning)
		}
	}
	writeTable(&b, rows)
	_, err := fmt.Fprintf(w, "%s\n%s%s\n", &b, &warnings, res.Conclusion())
	return err
}

// Conclusion states the result in one line.
func (res *SweepResult) Conclusion() string {
	s := fmt.Sprintf("highest rate with a p99 of at most %g ms: ", res.LimitMS)
	switch {
	case res.Rate == 0:
		s += "none"
	case res.Missed == 0:
		s += fmt.Sprintf("at least %s op/s, because no higher rate was measured", figure(res.Achieved))
	default:
		s += fmt.Sprintf("%s op/s; %s op/s did not hold", figure(res.Achieved), figure(res.Missed))
	}
	if res.Interrupted {
		s += " (the sweep did not finish)"
	}
	return s
}
