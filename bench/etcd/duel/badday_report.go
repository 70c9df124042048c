package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// check is one condition of a situation's target.
type check struct {
	text    string
	against string // the side to compare with, if any
	// met must be false where a figure is NaN.
	met func(o, other observation) bool
}

// gapTolerance allows for the random election timeouts: without it, one of two equal builds would
// always miss the target.
const gapTolerance = 1.05

var (
	noFailedWrite    = check{text: "no failed write", met: func(o, _ observation) bool { return o.writes > 0 && o.failedWrites == 0 }}
	noFailedRead     = check{text: "no failed read", met: func(o, _ observation) bool { return o.reads > 0 && o.failedReads == 0 }}
	fewLeaderChanges = check{text: "at most 2 leader changes a minute", met: func(o, _ observation) bool { return o.changes <= 2 }}
	latencyRecovers  = check{text: "p99 within 2x after 5 s", met: func(o, _ observation) bool { return o.p99After <= 2*o.p99Before }}
	throughputOfEtcd = check{text: "at least etcd's throughput", against: "etcd", met: func(o, etcd observation) bool {
		return o.throughput >= etcd.throughput
	}}
	gapOfBaseline = check{text: "longest gap within 5 % of the baseline's", against: sideBaseline, met: func(o, old observation) bool {
		return quantile(o.gaps, 1) <= gapTolerance*quantile(old.gaps, 1)
	}}
	resumesWithEtcd = check{text: "all clients resume, the median one no later than with etcd", against: "etcd", met: func(o, etcd observation) bool {
		return !math.IsInf(quantile(o.resumed, 1), 1) && quantile(o.resumed, 0.5) <= quantile(etcd.resumed, 0.5)
	}}
	// exactlyOnce is part of every target.
	exactlyOnce = check{text: "no write applied twice or lost", met: func(o, _ observation) bool { return o.twice+o.lost == 0 }}
)

// judgeRow compares a row of kvd with its target. The other sides are only references.
func judgeRow(o observation, all []observation) string {
	if o.failure != nil {
		return "FAILED: " + oneLine(o.failure.Error())
	}
	if o.side != "kvd" {
		return "-"
	}
	var missed, open []string
	for _, c := range append([]check{exactlyOnce}, o.situation.target...) {
		want := row{o.situation, c.against, o.client}
		switch c.against {
		case "":
			want = o.row
		case "etcd":
			want.client = clientEtcd
		}
		switch i := slices.IndexFunc(all, func(x observation) bool { return x.row == want && x.failure == nil }); {
		case i < 0:
			open = append(open, c.against)
		case !c.met(o, all[i]):
			missed = append(missed, c.text)
		}
	}
	switch {
	case len(missed) > 0:
		return "MISSED: " + strings.Join(missed, "; ")
	case len(open) > 0:
		return "not compared with " + strings.Join(open, ", ") + "; the rest is met"
	}
	return "met"
}

var figureHeads = []string{
	"failed writes", "failed reads", "twice, lost", "leader changes/min", "writes/s", "longest gap, s", "slowest write, s",
	"p99 before, after 5 s, ms", "first, median, last client resumes, s",
}

// cells returns the formatted figures in the order of figureHeads.
func (o observation) cells() []string {
	if o.failure != nil {
		return slices.Repeat([]string{"-"}, len(figureHeads))
	}
	outOf := func(failed, all int) string {
		if all == 0 {
			return "-"
		}
		return fmt.Sprintf("%d of %d", failed, all)
	}
	list := func(xs ...float64) string {
		if math.IsNaN(median(xs)) {
			return "-"
		}
		var parts []string
		for _, x := range xs {
			parts = append(parts, strings.Replace(format(x), "+Inf", "never", 1))
		}
		return strings.Join(parts, ", ")
	}
	gap := format(quantile(o.gaps, 1))
	if len(o.gaps) > 1 {
		gap += fmt.Sprintf(" (median of %d: %s)", len(o.gaps), format(median(o.gaps)))
	}
	return []string{
		outOf(o.failedWrites, o.writes), outOf(o.failedReads, o.reads), fmt.Sprintf("%d, %d", o.twice, o.lost),
		format(o.changes), format(o.throughput), gap, format(o.slowest), list(o.p99Before, o.p99After),
		list(quantile(o.resumed, 0), quantile(o.resumed, 0.5), quantile(o.resumed, 1)),
	}
}

// String returns the line that is printed when a run ends.
func (o observation) String() string {
	if o.failure != nil {
		return fmt.Sprintf("%v: FAILED: %v", o.row, o.failure)
	}
	var parts []string
	for i, cell := range o.cells() {
		if cell != "-" {
			parts = append(parts, figureHeads[i]+": "+cell)
		}
	}
	return fmt.Sprintf("%v: %s", o.row, strings.Join(parts, "; "))
}

// badDayTables returns the figures with their verdicts, and the errors, in Markdown.
func badDayTables(rounds []observation) string {
	var rows []observation
	for _, o := range rounds {
		if !slices.ContainsFunc(rows, func(x observation) bool { return x.row == o.row }) {
			rows = append(rows, combine(slices.DeleteFunc(slices.Clone(rounds), func(x observation) bool { return x.row != o.row })))
		}
	}
	figures := table{head: slices.Concat([]string{"situation and target", "server", "client"}, figureHeads, []string{"verdict"})}
	errors := table{head: []string{"row", "count", "error"}}
	for i, o := range rows {
		title := ""
		if i == 0 || rows[i-1].situation != o.situation {
			var target []string
			for _, c := range o.situation.target {
				target = append(target, c.text)
			}
			title = fmt.Sprintf("**%s**: %s", o.situation.title, strings.Join(target, "; "))
		}
		figures.rows = append(figures.rows, slices.Concat([]string{title, o.side, o.client + "'s"}, o.cells(), []string{judgeRow(o, rows)}))
		for _, text := range slices.Sorted(maps.Keys(o.errors)) {
			errors.rows = append(errors.rows, []string{o.row.String(), fmt.Sprint(o.errors[text]), text})
		}
	}
	var b strings.Builder
	figures.writeMarkdown(&b)
	if len(errors.rows) > 0 {
		errors.writeMarkdown(&b)
	}
	return b.String()
}
