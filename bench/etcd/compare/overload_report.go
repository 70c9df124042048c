package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
)

// overloadResult holds the figures of one step in one round, or their summary over the rounds.
type overloadResult struct {
	subject, group, label string // the group is a case
	isCapacity            bool   // the closed loop that the multiples refer to

	quota                   float64 // CPUs per node
	offered, completed      float64 // requests per second
	refused, unclear        float64 // attempts per second
	latency, refusalLatency float64 // medians in ms
	quotaUsed               float64 // the busiest node's share of its quota
	generator               float64 // CPUs
	recovery                float64 // seconds; infinite if the service did not recover within recoveryMax
	changes                 float64 // new terms in the partition that had the most
	leaseKept               bool
}

type overloadResults []overloadResult

func (x overloadResult) leaseText() string {
	return map[bool]string{true: "kept", false: "LOST"}[x.leaseKept]
}

func (x overloadResult) recoveryText() string {
	if math.IsInf(x.recovery, 1) {
		return fmt.Sprint("over ", recoveryMax.Seconds())
	}
	return fmt.Sprintf("%.1f", x.recovery)
}

// log prints a result as soon as it is known, with a sample of the flood's errors.
func (x overloadResult) log(out io.Writer, f *flood) {
	fmt.Fprintf(out, "  %s, %s: %s offered, %s completed per second; ", x.group, x.label, format(x.offered), format(x.completed))
	if x.group == casePause {
		fmt.Fprintf(out, "recovery in %s s", x.recoveryText())
	} else {
		fmt.Fprintf(out, "%s refused, %s unclear", format(x.refused), format(x.unclear))
	}
	fmt.Fprintf(out, "; %v leader changes, lease %s\n", x.changes, x.leaseText())
	for _, err := range []error{f.lastRefusal, f.lastUnclear} {
		if err != nil {
			fmt.Fprintf(out, "      %.200s\n", err)
		}
	}
}

func (all overloadResults) where(keep func(overloadResult) bool) overloadResults {
	return slices.DeleteFunc(slices.Clone(all), func(x overloadResult) bool { return !keep(x) })
}

// summary merges the rounds of each step. Leader changes and the lease are the worst of the rounds,
// and the other figures are medians.
func (all overloadResults) summary() (merged overloadResults) {
	for i, x := range all {
		same := func(y overloadResult) bool { return y.subject == x.subject && y.group == x.group && y.label == x.label }
		if slices.ContainsFunc(all[:i], same) {
			continue
		}
		figures := func(y *overloadResult) []*float64 {
			return []*float64{&y.offered, &y.completed, &y.refused, &y.unclear, &y.latency, &y.refusalLatency, &y.quotaUsed, &y.generator, &y.recovery}
		}
		rounds := all.where(same)
		for n, figure := range figures(&x) {
			var xs []float64
			for _, y := range rounds {
				xs = append(xs, *figures(&y)[n])
				x.changes, x.leaseKept = max(x.changes, y.changes), x.leaseKept && y.leaseKept
			}
			*figure = median(xs)
		}
		merged = append(merged, x)
	}
	return merged
}

// peak returns the most requests per second that a subject completed in any step of a case.
func (all overloadResults) peak(subject, group string) (most float64) {
	for _, x := range all {
		if x.subject == subject && x.group == group {
			most = max(most, x.completed)
		}
	}
	return most
}

// table returns the rows of one case.
func (all overloadResults) table(group string) table {
	t := table{head: []string{
		"Side", "CPUs per node", "Load", "Offered/s", "In time/s", "Of peak", "p50 ms", "Refused/s", "Refusal p50 ms", "Unclear/s",
		"Leader changes", "Lease", "Quota used %", "Generator CPUs",
	}}
	if group == casePause {
		t.head = []string{"Side", "CPUs per node", "Load", "Offered/s", "Recovery s", "In time/s at the end", "Leader changes", "Lease"}
	}
	for _, x := range all.where(func(x overloadResult) bool { return x.group == group }) {
		row := []string{
			x.subject, fmt.Sprint(x.quota), x.label, format(x.offered), format(x.completed), fmt.Sprintf("%.2f", x.completed/max(all.peak(x.subject, group), 1e-9)),
			format(x.latency), format(x.refused), format(x.refusalLatency), format(x.unclear),
			format(x.changes), x.leaseText(), format(math.Round(100 * x.quotaUsed)), fmt.Sprintf("%.2f", x.generator),
		}
		if group == casePause {
			row = []string{x.subject, fmt.Sprint(x.quota), x.label, format(x.offered), x.recoveryText(), format(x.completed), format(x.changes), x.leaseText()}
		}
		t.rows = append(t.rows, row)
	}
	return t
}

var overloadTitles = map[string]string{
	caseSteps:   "Multiples of the capacity",
	casePause:   fmt.Sprintf("The busiest node pauses for %v s", pauseLength.Seconds()),
	caseCommits: "Commits of 1 MB",
	caseScans:   "Scans of 1 MB",
}

// publish prints the tables, and writes them and the picture to the directory of -overload.
func (all overloadResults) publish(s settings, about string, out io.Writer) error {
	if all = all.summary(); len(all) == 0 {
		return nil
	}
	var page strings.Builder
	for _, group := range overloadCases {
		if t := all.table(group); len(t.rows) > 0 {
			fmt.Fprintln(out, overloadTitles[group])
			t.writeText(out)
			fmt.Fprintf(&page, "**%s**\n\n", overloadTitles[group])
			t.writeMarkdown(&page)
		}
	}
	fmt.Fprintf(&page, "*%s*\n", s.conditions(about))
	err := errors.Join(writeFile(filepath.Join(s.overload, "overload.md"), page.String()), writeFile(s.markdown, page.String()))
	if s.measures(caseSteps) {
		err = errors.Join(err, writeFile(filepath.Join(s.overload, "overload.svg"), all.picture(s)))
	}
	return err
}

// picture draws the completed load against the load that was really offered. Both are relative to
// each subject's peak or capacity, and the horizontal scale is logarithmic.
func (all overloadResults) picture(s settings) string {
	const left, width = 52.0, 560.0
	low, high := s.multiples[0]/1.25, s.multiples[len(s.multiples)-1]*1.25
	x := func(multiple float64) float64 {
		return left + width*math.Log(min(max(multiple, low), high)/low)/math.Log(high/low)
	}
	p := newPlot([]float64{100})
	p.step = 25
	p.panel(left, width, "Requests completed in time, % of each side's peak")
	for _, m := range s.multiples {
		p.box(x(m), plotBottom, 1, 4, etcdColor)
		p.text(x(m), plotBottom+17, "middle", fmt.Sprint(m, "×"))
	}
	p.text(left+width/2, plotBottom+34, "middle", "offered load without retries, as a multiple of each side's capacity")
	for i, who := range s.subjects {
		capacity, peak := s.capacity, all.peak(who.name, caseSteps)
		if peak == 0 {
			continue
		}
		var xs, shares []float64
		for _, step := range all.where(func(y overloadResult) bool { return y.subject == who.name && y.group == caseSteps }) {
			if step.isCapacity {
				capacity = step.completed
				continue
			}
			at, share := x(step.offered/capacity), 100*step.completed/peak
			xs, shares = append(xs, at), append(shares, share)
			p.box(at-3, p.y(share)-3, 6, 6, who.color)
		}
		p.line(xs, shares, who.color)
		y := plotTop + 40*float64(i)
		p.box(left+width+20, y, 16, 4, who.color)
		p.text(left+width+42, y+6, "start", who.title)
		p.text(left+width+42, y+21, "start", fmt.Sprintf("peak %.0f/s at %v CPUs", peak, who.quota))
	}
	return p.finish(fmt.Sprintf("Three nodes with CPU quotas shared one machine. Attempts of 1 s per request: %d.", s.attempts))
}
