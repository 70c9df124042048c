package load

import (
	"fmt"
	"slices"
)

// The verdicts, from the best to the worst.
const (
	VerdictOK        = "OK"
	VerdictSaturated = "SATURATED" // open loop: the target did not keep up with the schedule
	VerdictFailed    = "FAILED"    // too few operations succeeded for the figures to describe the run
	VerdictInvalid   = "INVALID"   // a read returned wrong data, so the figures are meaningless
)

// Thresholds of the verdicts and warnings.
const (
	errorShareMax = 0.01 // latencies omit failures, so the p99 is unknown above this share
	backlogMax    = 0.01 // fraction of its length by which an open loop may end behind its schedule
	backlogMinMS  = 50   // in a short run, less than this may be a single slow operation
	latenessMax   = 0.1  // p99 lateness as a fraction of the p50 latency
	othersMax     = 15.0 // percent of the machine taken by other processes
	steadyMax     = 0.1  // relative throughput change between the halves of the run
)

// Failure returns why the run counts as FAILED, or "" if it does not.
func (res *Result) Failure() string {
	switch t := &res.Total; {
	case t.Ops+t.Errors == 0:
		return "no operation was measured"
	case float64(t.Errors) > errorShareMax*float64(t.Ops+t.Errors):
		return t.failures()
	}
	for _, o := range res.Operations {
		if o.Ops == 0 {
			return fmt.Sprintf("all %d operations of kind %s failed", o.Errors, o.Kind)
		}
	}
	return ""
}

func (t *Total) failures() string {
	return fmt.Sprintf("%d of %d operations failed", t.Errors, t.Ops+t.Errors)
}

func (res *Result) warn(format string, args ...any) {
	res.Warnings = append(res.Warnings, fmt.Sprintf(format, args...))
}

// judge sets the verdict and the warnings.
func (res *Result) judge() {
	res.Verdict = VerdictOK
	res.Warnings = []string{}
	t, g := &res.Total, &res.Generator
	if res.Interrupted {
		res.warn("the run was interrupted after %.1f s of measurement", res.Settings.DurationS)
	}
	if g.BacklogMS >= min(max(backlogMax*1000*res.Settings.DurationS, backlogMinMS), millis(drainMax)) {
		res.Verdict = VerdictSaturated
		res.warn("ended %.0f ms behind the schedule of %s operations per second, and %d were never sent: the latencies include queueing, so lower the rate or add workers",
			g.BacklogMS, figure(g.PlannedPerSecond), g.NotSent)
	}
	if why := res.Failure(); why != "" {
		res.Verdict = VerdictFailed
		res.warn("%s", why)
	} else if t.Errors > 0 {
		res.warn("%s", t.failures())
	}
	res.warnOfChecks()
	res.warnOfNoise()
	if res.Violations > 0 {
		res.Verdict = VerdictInvalid
		res.warn("%d reads returned wrong data: these figures are invalid", res.Violations)
	}
}

// warnOfChecks names the checks of the data that did not take place.
func (res *Result) warnOfChecks() {
	for _, o := range res.Beside {
		if o.Errors > 0 {
			res.warn("%d of %d operations of kind %s failed", o.Errors, o.Ops+o.Errors, o.Kind)
		}
	}
	succeeded := func(k kind) bool {
		return slices.ContainsFunc(res.Beside, func(o Operation) bool { return o.Kind == k.String() && o.Ops > 0 })
	}
	switch s := &res.Settings; {
	case s.Workload != workloadBank:
	case !succeeded(audit) && !succeeded(staleAudit):
		res.warn("no audit succeeded during the transfers")
	case s.StaleByS > 0 && !succeeded(staleAudit):
		res.warn("no stale audit was checked: the first is possible after %g s", s.StaleByS)
	}
	if a := res.Audit; a != nil && a.Errors > 0 {
		res.warn("%d of %d keys were not read back after the run, so their loss would go unnoticed", a.Errors, a.Checked+a.Errors)
	}
	if h := res.History; h != nil && h.Unread > 0 {
		res.warn("%d of %d lists were not read after the run, so lost appends may go unnoticed", h.Unread, h.Lists)
	}
}

// warnOfNoise names the circumstances that distort the figures.
func (res *Result) warnOfNoise() {
	l, g := &res.Total.Latency, &res.Generator
	if l.Count > 0 && g.LatenessP99MS > latenessMax*l.P50MS {
		res.warn("the load generator woke up %.2f ms late (p99), and the operations' p50 is %.2f ms: this machine is too busy to measure such latencies", g.LatenessP99MS, l.P50MS)
	}
	if d := res.drift(); d > steadyMax || d < -steadyMax {
		res.warn("not steady: throughput changed by %+.0f %% from the first half of the run to the second", 100*d)
	}
	switch r := res.Resources; {
	case r == nil || r.OthersPercent <= othersMax:
	case r.ServerCPUSeconds > 0:
		res.warn("other processes used %.0f %% of the machine's CPU time", r.OthersPercent)
	default:
		res.warn("other processes, including any servers here, used %.0f %% of the machine's CPU time", r.OthersPercent)
	}
	if g.Overflow > 0 {
		res.warn("%d latencies exceeded %v and were recorded as that value", g.Overflow, latencyMax)
	}
}

// warnOfOptions names the options that the run did not fulfill.
func (r *run) warnOfOptions(res *Result) {
	o, t := &r.options, &res.Total
	if s := t.Read; s.Count > 0 && (s.Min != o.ValueBytes || s.Max != o.ValueBytes) {
		res.warn("the run read %v, but its options say %d bytes: load the records again, or use their size", s, o.ValueBytes)
	}
	if n := t.Ops + t.Errors; n < int64(o.Operations) && !res.Interrupted {
		res.warn("the run ended after %d of %d operations", n, o.Operations)
	}
	if res.Resources == nil {
		return
	}
	if o.Observe.Device != "" && !r.usage.last.HasDevice {
		res.warn("the counters of device %q cannot be read", o.Observe.Device)
	}
	if n := len(o.Observe.PIDs); r.usage.last.ServerPIDs < n {
		res.warn("the CPU time of some of the %d server processes could not be read at the end of the run", n)
	}
}

// drift returns the relative throughput change from the first half of the measurement to the
// second. It returns 0 for an open loop, or if there are too few intervals.
func (res *Result) drift() float64 {
	var rates []float64
	for _, p := range res.Series {
		if !p.Warmup {
			rates = append(rates, p.OpsPerSecond)
		}
	}
	half := len(rates) / 2
	if half < 3 || res.Settings.Rate > 0 {
		return 0
	}
	first, second := mean(rates[:half]), mean(rates[len(rates)-half:])
	if first == 0 {
		return 0
	}
	return second/first - 1
}

func mean(xs []float64) float64 {
	sum := 0.0
	for _, x := range xs {
		sum += x
	}
	return sum / float64(max(1, len(xs)))
}
