package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/kvd-db/kvd/bench"
)

// writeRound prints the summary of a finished round. leaders gives the number of partitions that
// each node led.
func writeRound(w io.Writer, label string, number int, f figures, r *bench.Result, leaders string) {
	fmt.Fprintf(w, "  round %d  %-23s %9s ops/s  p50 %s ms  p99 %s ms  server %s µs/op  others %s %%  leaders %s  errors %d\n", number, label,
		format(f[opsPerSecond]), format(f[p50MS]), format(f[p99MS]), format(f[serverCPUMicros]), format(f[othersPercent]), leaders, r.Total.Errors)
	if e := r.Total.Effort; e.Attempts > 0 {
		fmt.Fprintf(w, "           %d transactions in %d attempts, %d aborted\n", e.Transactions, e.Attempts, e.Aborts)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintf(w, "           %s\n", warning)
	}
}

// writeTurn prints the summary of a finished round of a trial.
func writeTurn(w io.Writer, label string, number int, f figures, leaders string) {
	fmt.Fprintf(w, "  round %d  %-23s", number, label)
	for m := range metricCount {
		if !math.IsNaN(f[m]) {
			fmt.Fprintf(w, "  %s %s", format(f[m]), metricNames[m])
		}
	}
	fmt.Fprintf(w, "  leaders %s\n", leaders)
}

// format formats a figure with about three significant digits, or returns "-" for NaN.
func format(x float64) string {
	switch a := math.Abs(x); {
	case math.IsNaN(x):
		return "-"
	case a >= 100 || x == math.Trunc(x):
		return fmt.Sprintf("%.0f", x)
	case a >= 10:
		return fmt.Sprintf("%.1f", x)
	case a >= 1:
		return fmt.Sprintf("%.2f", x)
	}
	return fmt.Sprintf("%.3f", x)
}

type table struct {
	head []string
	rows [][]string
}

// writeText writes the table as plain text with aligned columns.
func (t table) writeText(w io.Writer) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range append([][]string{t.head}, t.rows...) {
		fmt.Fprintf(tw, "  %s\n", strings.Join(row, "\t"))
	}
	_ = tw.Flush()
}

func (t table) writeMarkdown(w io.Writer) {
	fmt.Fprintf(w, "| %s |\n|%s\n", strings.Join(t.head, " | "), strings.Repeat("---|", len(t.head)))
	for _, row := range t.rows {
		fmt.Fprintf(w, "| %s |\n", strings.Join(row, " | "))
	}
	fmt.Fprintln(w)
}

// figuresHead holds the column headings of figuresTable.
var figuresHead = []string{
	"contender", metricNames[opsPerSecond], "vs first", metricNames[p50MS], "vs first", metricNames[p99MS],
	metricNames[serverCPUMicros], "vs first", metricNames[clientCPUMicros], metricNames[deviceBytes], metricNames[deviceFlushes],
	metricNames[besidePerSecond], metricNames[attemptsPerTx], "errors", metricNames[othersPercent],
}

// figuresTable returns a table with one row per contender of a point.
func figuresTable(o outcome) table {
	if o.point.trial != nil {
		return trialTable(o)
	}
	t := table{head: figuresHead}
	for i, c := range o.point.contenders {
		m, first := o.medians[i], o.medians[0]
		beside, attempts := "-", "-"
		if c.scanners+c.snapshots+c.leases > 0 {
			beside = format(m[besidePerSecond])
		}
		if m[attemptsPerTx] > 0 {
			attempts = format(m[attemptsPerTx])
		}
		versus := func(x metric) string { return format(ratio(m[x], first[x])) }
		t.rows = append(t.rows, []string{
			c.label, format(m[opsPerSecond]), versus(opsPerSecond), format(m[p50MS]), versus(p50MS), format(m[p99MS]),
			format(m[serverCPUMicros]), versus(serverCPUMicros), format(m[clientCPUMicros]), format(m[deviceBytes]), format(m[deviceFlushes]),
			beside, attempts, fmt.Sprint(o.errors[i]), format(m[othersPercent]),
		})
	}
	return t
}

// trialTable returns a table with only the metrics that a trial measured.
func trialTable(o outcome) table {
	t := table{head: []string{"contender"}}
	for _, c := range o.point.contenders {
		t.rows = append(t.rows, []string{c.label})
	}
	for m := range metricCount {
		if !slices.ContainsFunc(o.medians, func(f figures) bool { return !math.IsNaN(f[m]) }) {
			continue
		}
		t.head = append(t.head, metricNames[m])
		for i := range t.rows {
			t.rows[i] = append(t.rows[i], format(o.medians[i][m]))
		}
	}
	return t
}

func writeText(w io.Writer, o outcome) { figuresTable(o).writeText(w) }

// ratioOf returns the ratio of the two medians that the verdict compares.
func (v verdict) ratioOf(o outcome) float64 {
	return ratio(o.medians[v.of][v.metric], o.medians[v.to][v.metric])
}

// limit formats a floor or a goal.
func (v verdict) limit(x float64) string {
	switch {
	case x == 0:
		return "-"
	case v.atMost:
		return "<= " + format(x)
	}
	return ">= " + format(x)
}

// judge reports whether a ratio reaches the goal, the floor, or neither.
func (v verdict) judge(x float64) string {
	reaches := func(limit float64) bool { return x >= limit }
	if v.atMost {
		reaches = func(limit float64) bool { return x <= limit }
	}
	switch {
	case math.IsNaN(x):
		return "not measured"
	case v.floor == 0:
		return "reported"
	case v.goal != 0 && reaches(v.goal):
		return "goal reached"
	case reaches(v.floor):
		return "floor reached"
	}
	return "BELOW THE FLOOR"
}

// spread formats the range of the verdict's ratio over the individual rounds.
func (v verdict) spread(o outcome) string {
	low, high := math.Inf(1), math.Inf(-1)
	for r := range o.rounds[v.of] {
		if x := ratio(o.rounds[v.of][r][v.metric], o.rounds[v.to][r][v.metric]); !math.IsNaN(x) {
			low, high = min(low, x), max(high, x)
		}
	}
	if low > high {
		return "-"
	}
	return format(low) + " - " + format(high)
}

// verdictTable compares all outcomes with their floors and goals.
func verdictTable(all []outcome) table {
	t := table{head: []string{"point", "against", "ratio", "rounds", "floor", "goal", "verdict"}}
	for _, o := range all {
		for _, v := range o.point.verdicts {
			row := []string{v.text, o.point.contenders[v.to].label, "-", "-", v.limit(v.floor), v.limit(v.goal), "FAILED"}
			if o.failure == nil {
				x := v.ratioOf(o)
				row[2], row[3], row[6] = format(x), v.spread(o), v.judge(x)
			}
			t.rows = append(t.rows, row)
		}
	}
	return t
}

// errorTable lists errors by failed operation and error kind.
func errorTable(errors errorCounts) table {
	t := table{head: []string{"point", "contender", "operation", "kind", "count", "the first one said"}}
	for _, k := range slices.SortedFunc(maps.Keys(errors), func(a, b errorKey) int {
		return cmp.Or(cmp.Compare(a.point, b.point), cmp.Compare(a.contender, b.contender),
			cmp.Compare(a.operation, b.operation), cmp.Compare(a.kind, b.kind))
	}) {
		t.rows = append(t.rows, []string{k.point, k.contender, k.operation, k.kind, fmt.Sprint(errors[k].count), oneLine(errors[k].first)})
	}
	return t
}

// oneLine replaces line breaks and vertical bars, so that s fits in a table cell.
func oneLine(s string) string {
	return strings.Join(strings.Fields(strings.ReplaceAll(s, "|", "/")), " ")
}

// writeEnd prints the final summary of verdicts and errors.
func (d *duel) writeEnd(all []outcome) {
	fmt.Fprintf(d.out, "\nmedians of %d rounds of %v s\n", d.rounds, d.seconds)
	verdictTable(all).writeText(d.out)
	if t := errorTable(d.errors); len(t.rows) > 0 {
		fmt.Fprintln(d.out, "\nerrors")
		t.writeText(d.out)
	}
}

// fairness describes the method in the Markdown report.
const fairness = "Three processes a side (of PostgreSQL one server, at serializable isolation) and the client on one machine, " +
	"one disk, fsync on, each side's own defaults (PostgreSQL: but without sequential scans, which lock a small table whole). " +
	"The sides take turns; those that are not measured are stopped (SIGSTOP), dirty pages are written back before each turn, " +
	"and a turn begins once the side takes writes to all its partitions again. Figures are medians over the rounds, each on its own. " +
	"Server CPU is utime+stime of the three processes, of PostgreSQL that of all it forks; device bytes and flushes are those of the whole disk; " +
	"others % is what neither these servers nor the client used of the machine: ops/s and latencies hold below 15. " +
	"With scans beside, and with a bank's audits, server and client CPU and device figures are of both together, per put or transfer.\n"

// delayedLinks describes how the method differs with delayed links.
const delayedLinks = "Each server and the client has a host of its own, a network namespace, and the links between them are late. " +
	"There the side that is not measured goes on, idle: a cluster that was stopped elects other leaders.\n"

// markdownText returns the Markdown report of the run.
func (d *duel) markdownText(about string, all []outcome) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# kvd beside etcd\n\n%s\n%s\n", about, fairness)
	if d.network.delayed() {
		fmt.Fprintf(&b, "%s\n", delayedLinks)
	}
	fmt.Fprintf(&b, "## Against floor and goal (medians of %d rounds of %v s, %d keys)\n\n", d.rounds, d.seconds, d.keys)
	verdictTable(all).writeMarkdown(&b)
	for _, o := range all {
		fmt.Fprintf(&b, "## %s: %s\n\n", o.point.name, o.point.title)
		if o.failure != nil {
			fmt.Fprintf(&b, "FAILED: %v\n\n", o.failure)
			continue
		}
		figuresTable(o).writeMarkdown(&b)
	}
	if t := errorTable(d.errors); len(t.rows) > 0 {
		fmt.Fprintf(&b, "## Errors\n\n")
		t.writeMarkdown(&b)
	}
	return b.String()
}

// writeFile writes text to a file, unless name is empty.
func writeFile(name, text string) error {
	if name == "" {
		return nil
	}
	return os.WriteFile(name, []byte(text), 0o644)
}
