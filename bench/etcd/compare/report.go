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

	"github.com/kvd-db/kvd/internal/load"
)

// writeRound prints the summary of a finished round. leaders gives the number of partitions that
// each node led.
func writeRound(w io.Writer, label string, number int, f figures, r *load.Result, leaders string) {
	fmt.Fprintf(w, "  round %d  %-23s %9s ops/s  p50 %s ms  p99 %s ms  server %s µs/op  others %s %%  leaders %s  errors %d\n", number, label,
		format(f[opsPerSecond]), format(f[p50MS]), format(f[p99MS]), format(f[serverCPUMicros]), format(f[othersPercent]), leaders, r.Total.Errors)
	if !math.IsNaN(f[deviceReadBytes]) {
		fmt.Fprintf(w, "           %s bytes/op were read from disk\n", format(f[deviceReadBytes]))
	}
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

// ratioRange returns the smallest and the largest ratio of a single round, or NaN if there is none.
func (v comparison) ratioRange(o outcome) (low, high float64) {
	var ratios []float64
	for r := range o.rounds[v.of] {
		if x := ratio(o.rounds[v.of][r][v.metric], o.rounds[v.to][r][v.metric]); !math.IsNaN(x) {
			ratios = append(ratios, x)
		}
	}
	slices.Sort(ratios)
	return quantile(ratios, 0), quantile(ratios, 1)
}

func formatRange(low, high float64) string { return format(low) + "–" + format(high) }

// standing classifies the range of kvd's throughput relative to etcd's.
func standing(low, high float64) string {
	switch {
	case math.IsNaN(low):
		return "not measured"
	case low > 1:
		return "ahead"
	case high < 1:
		return "behind"
	}
	return "tie"
}

// othersPercentMax is the share of the machine from which other processes distort a figure.
const othersPercentMax = 15

// cells returns the comparison's row of comparisonTable.
func (v comparison) cells(o outcome) []string {
	text := capitalize(v.text)
	if o.objects > 0 {
		text += fmt.Sprintf(" (%s)", describeObjects(o.objects, o.point.valueBytes))
	}
	if o.failure != nil {
		return []string{text, "-", "-", "-", "-", "FAILED"}
	}
	x, base := o.medians[v.of][v.metric], o.medians[v.to][v.metric]
	low, high := v.ratioRange(o)
	var result []string
	if v.metric == opsPerSecond && o.point.contenders[v.to].side == "etcd" {
		result = append(result, standing(low, high))
	}
	for _, i := range []int{v.of, v.to} {
		if o.errors[i] > 0 {
			result = append(result, fmt.Sprintf("%d errors on %s", o.errors[i], o.point.contenders[i].side))
		}
		if others := o.medians[i][othersPercent]; others >= othersPercentMax {
			result = append(result, fmt.Sprintf("%.0f%% other load beside %s", others, o.point.contenders[i].side))
		}
	}
	return []string{text, format(x), format(base), format(ratio(x, base)), formatRange(low, high), strings.Join(result, "; ")}
}

// comparisonTable has a row for each comparison. If all have the same other system as their
// reference, its name heads the column.
func comparisonTable(all []outcome) table {
	t := table{head: []string{"Workload", "kvd", "Reference", "Ratio", "Range", "Result"}}
	nameClient := slices.ContainsFunc(all, func(o outcome) bool { return o.point.group != groupEtcd })
	var references []string
	for _, o := range all {
		for _, v := range o.point.comparisons {
			row := v.cells(o)
			if nameClient && o.point.group == groupEtcd {
				row[0] += ", etcd's client"
			}
			t.rows, references = append(t.rows, row), append(references, o.point.contenders[v.to].side)
		}
	}
	if references = slices.Compact(references); len(references) == 1 && references[0] != "kvd" {
		t.head[2] = strings.Replace(references[0], "postgres", "PostgreSQL", 1)
	}
	return t
}

// summary is comparisonTable, preceded by the cost of loading if both kvd and PostgreSQL have large data.
func (d *benchmark) summary(all []outcome) table {
	t := comparisonTable(all)
	ours, theirs := d.loadCosts[variantLarge], d.loadCosts[variantStandbys]
	for i := range min(len(ours), len(theirs)) {
		t.head[2] = "PostgreSQL"
		t.rows = slices.Insert(t.rows, i, []string{loadCostNames[i], format(ours[i]), format(theirs[i]), format(ratio(ours[i], theirs[i])), "-", ""})
	}
	return t
}

func capitalize(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// describeObjects formats the size of a data set.
func describeObjects(objects, bytes int) string {
	if bytes%1000 == 0 {
		return fmt.Sprintf("%d × %d KB", objects, bytes/1000)
	}
	return fmt.Sprintf("%d × %d B", objects, bytes)
}

// errorTable lists errors by failed operation and error kind.
func errorTable(errors errorCounts) table {
	t := table{head: []string{"point", "contender", "operation", "kind", "count", "first message"}}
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

// writeEnd prints the final summary of comparisons and errors.
func (d *benchmark) writeEnd(all []outcome) {
	fmt.Fprintf(d.out, "\nmedians of %d rounds of %v s\n", d.rounds, d.seconds)
	d.summary(all).writeText(d.out)
	if t := errorTable(d.errors); len(t.rows) > 0 {
		fmt.Fprintln(d.out, "\nerrors")
		t.writeText(d.out)
	}
}

// markdownText returns the Markdown report of the run.
func (d *benchmark) markdownText(about string, all []outcome) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# kvd compared with etcd\n\n%s\nbench/etcd/README.md describes the method.\n\n", about)
	fmt.Fprintf(&b, "## Summary (medians of %d rounds of %v s, %d keys)\n\n", d.rounds, d.seconds, d.keys)
	d.summary(all).writeMarkdown(&b)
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
