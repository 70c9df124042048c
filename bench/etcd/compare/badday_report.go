package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// check returns an error if the run failed, or if kvd lost, duplicated or failed a write. The other
// sides are only references.
func (o observation) check() error {
	switch {
	case o.failure != nil || o.side != "kvd":
		return o.failure
	case o.twice+o.lost > 0:
		return fmt.Errorf("%d writes were applied twice, and %d were lost", o.twice, o.lost)
	case o.failedWrites > 0:
		return fmt.Errorf("%d writes failed", o.failedWrites)
	case o.situation.graceful && o.failedReads > 0:
		return fmt.Errorf("%d reads failed", o.failedReads)
	case o.writes == 0 || o.situation.graceful && o.reads == 0:
		return errors.New("the client sent no requests")
	case math.IsInf(quantile(o.resumed, 1), 1):
		return errors.New("a client never resumed")
	}
	return nil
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

// combineRows merges the rounds of each row, and keeps the order of the rows.
func combineRows(rounds []observation) (rows []observation) {
	for _, o := range rounds {
		if !slices.ContainsFunc(rows, func(x observation) bool { return x.row == o.row }) {
			rows = append(rows, combine(slices.DeleteFunc(slices.Clone(rounds), func(x observation) bool { return x.row != o.row })))
		}
	}
	return rows
}

// badDayTables returns all figures and the errors, in Markdown.
func badDayTables(rounds []observation) string {
	rows := combineRows(rounds)
	figures := table{head: slices.Concat([]string{"situation", "server", "client"}, figureHeads, []string{"result"})}
	failures := table{head: []string{"row", "count", "error"}}
	for i, o := range rows {
		title := ""
		if i == 0 || rows[i-1].situation != o.situation {
			title = o.situation.title
		}
		result := "-"
		if err := o.check(); err != nil {
			result = "FAILED: " + oneLine(err.Error())
		}
		figures.rows = append(figures.rows, slices.Concat([]string{title, o.side, o.client + "'s"}, o.cells(), []string{result}))
		for _, text := range slices.Sorted(maps.Keys(o.errors)) {
			failures.rows = append(failures.rows, []string{o.row.String(), fmt.Sprint(o.errors[text]), text})
		}
	}
	var b strings.Builder
	figures.writeMarkdown(&b)
	if len(failures.rows) > 0 {
		failures.writeMarkdown(&b)
	}
	return b.String()
}

// keyFigure returns the figure that best shows the effect of the situation's fault.
func (o observation) keyFigure() (name string, value float64) {
	switch s := o.situation; {
	case s.steady:
		return "Leader changes/min", o.changes
	case s.failover || s.graceful:
		return "Longest gap, s", quantile(o.gaps, 1)
	case s.crowd > 0:
		return "Median time to resume, s", quantile(o.resumed, 0.5)
	case s.workers > 0:
		return "Writes/s", o.throughput
	}
	return "Write p99 after 5 s, ms", o.p99After
}

// badDaySummary has one row per situation. A cell lists the figures of all clients of its side.
func badDaySummary(rounds []observation) table {
	t := table{head: []string{"Situation", "Failed writes, kvd", "etcd", "Lost or duplicated, kvd", "etcd", "Figure", "kvd", "etcd"}}
	rows := combineRows(rounds)
	for i, first := range rows {
		if i > 0 && rows[i-1].situation == first.situation {
			continue
		}
		cells := func(figure func(observation) string) []string {
			bySide := map[string][]string{}
			for _, o := range rows {
				switch {
				case o.situation != first.situation:
				case o.failure != nil:
					bySide[o.side] = append(bySide[o.side], "FAILED")
				case o.side == "kvd" && o.check() != nil:
					bySide[o.side] = append(bySide[o.side], figure(o)+" FAILED")
				default:
					bySide[o.side] = append(bySide[o.side], figure(o))
				}
			}
			return []string{strings.Join(bySide["kvd"], "; "), strings.Join(bySide["etcd"], "; ")}
		}
		name, _ := first.keyFigure()
		t.rows = append(t.rows, slices.Concat(
			[]string{capitalize(first.situation.title)},
			cells(func(o observation) string { return fmt.Sprintf("%d/%d", o.failedWrites, o.writes) }),
			cells(func(o observation) string { return fmt.Sprint(o.lost + o.twice) }),
			[]string{name},
			cells(func(o observation) string { _, x := o.keyFigure(); return format(x) }),
		))
	}
	return t
}
