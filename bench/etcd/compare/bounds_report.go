package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// boundsFigure describes a ratio that -bounds or -growth measures.
type boundsFigure struct {
	text        string
	worst       bool // the worst round counts instead of the median
	throughput  bool // a higher ratio is better
	againstEtcd bool // the reference is etcd's throughput
}

var (
	figureMemory = boundsFigure{text: "peak memory against the limit", worst: true}
	figurePuts   = boundsFigure{text: "p99 of small puts against alone"}
	figureGets   = boundsFigure{text: "p99 of small gets against alone"}
	figureWatch  = boundsFigure{text: "longest delay of an unrelated watch against etcd"}
	figureSpace  = boundsFigure{text: "engine bytes against live data"}
	figureTake   = boundsFigure{text: "median take against a new queue"}
)

// boundsRatio is a measured ratio, with the figures behind it.
type boundsRatio struct {
	figure boundsFigure
	value  float64
	detail string
}

// compareLatencies divides milliseconds. A base that failed gives no ratio.
func compareLatencies(t boundsFigure, x, base float64) boundsRatio {
	r := boundsRatio{figure: t, value: ratio(x, base), detail: fmt.Sprintf("%s against %s ms", format(x), format(base))}
	if math.IsInf(base, 1) {
		r.value = math.NaN()
	}
	return r
}

// boundsResult is one row in one round.
type boundsResult struct {
	row     string
	loaded  bool // the row runs heavy loads under a memory limit
	ratios  []boundsRatio
	tallies map[string]*tally // by load
	notes   []string
}

func (r boundsResult) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "  %s\n", strings.Join(append([]string{r.row}, r.notes...), "; "))
	for _, x := range r.ratios {
		fmt.Fprintf(&b, "    %s: %s (%s)\n", x.figure.text, format(x.value), x.detail)
	}
	for _, name := range slices.Sorted(maps.Keys(r.tallies)) {
		t := r.tallies[name]
		fmt.Fprintf(&b, "    %s: %d begun, %d completed, %d rejected temporarily, %d rejected permanently\n", name, t.Begun, t.Completed, t.Retryable, t.Refused)
	}
	return b.String()
}

// boundsTables merges the rounds of each row. The tables hold a summary of the heavy loads, the
// ratios, the progress of the loads, and notes and errors.
func boundsTables(results []boundsResult) string {
	summary := loadTable(results)
	ratios := ratioTable(results)
	progress := table{head: []string{"row", "load", "begun", "completed", "rejected temporarily", "rejected permanently", "progress"}}
	notes := table{head: []string{"row", "count", "note or error"}}
	for _, rounds := range groupByRow(results) {
		progress.rows = append(progress.rows, progressRows(rounds)...)
		counts := map[string]int{}
		for _, round := range rounds {
			for _, note := range round.notes {
				counts[note]++
			}
			for name, t := range round.tallies {
				for text, n := range t.Errors {
					counts[name+": "+text] += n
				}
			}
		}
		for _, text := range slices.Sorted(maps.Keys(counts)) {
			notes.rows = append(notes.rows, []string{rounds[0].row, fmt.Sprint(counts[text]), text})
		}
	}
	var b strings.Builder
	for _, t := range []table{summary, ratios, progress, notes} {
		if len(t.rows) > 0 {
			t.writeMarkdown(&b)
		}
	}
	return b.String()
}

// groupByRow returns the rounds of each row, and keeps the order of the rows.
func groupByRow(results []boundsResult) (rows [][]boundsResult) {
	for _, r := range results {
		i := slices.IndexFunc(rows, func(rounds []boundsResult) bool { return rounds[0].row == r.row })
		if i < 0 {
			i, rows = len(rows), append(rows, nil)
		}
		rows[i] = append(rows[i], r)
	}
	return rows
}

// loadTable has a line for each row with loads. It shows their completed work beside memory and
// latency, which a node could otherwise improve by starving the loads.
func loadTable(results []boundsResult) table {
	t := table{head: []string{"Load", "Peak memory / limit", "Put p99, against alone", "Get p99, against alone", "Completed operations"}}
	for _, rounds := range groupByRow(results) {
		if !rounds[0].loaded {
			continue
		}
		var work []string
		for _, line := range progressRows(rounds) {
			load, completed, state := line[1], line[3], line[6]
			if state != "yes" && len(rounds) > 1 {
				completed += " (" + state + ")"
			}
			work = append(work, load+": "+completed)
		}
		row := []string{rounds[0].row, "FAILED", "FAILED", "FAILED", strings.Join(work, ", ")}
		for _, line := range ratioRows(rounds) {
			switch figure, measured, ratio := line[1], line[2], line[3]; figure {
			case figureMemory.text:
				row[1] = strings.TrimSpace(ratio + " " + line[5])
			case figurePuts.text:
				row[2] = measured
			case figureGets.text:
				row[3] = measured
			}
		}
		t.rows = append(t.rows, row)
	}
	return t
}

// ratioTable has a line for each ratio of each row.
func ratioTable(results []boundsResult) table {
	t := table{head: []string{"Row", "Figure", "Measured", "Ratio", "Range", "Result"}}
	for _, rounds := range groupByRow(results) {
		t.rows = append(t.rows, ratioRows(rounds)...)
	}
	return t
}

// ratioRows has a line for each ratio of a row. Of two middle rounds the worse one counts.
func ratioRows(rounds []boundsResult) (rows [][]string) {
	var figures []boundsFigure
	for _, r := range rounds {
		for _, x := range r.ratios {
			if !slices.Contains(figures, x.figure) {
				figures = append(figures, x.figure)
			}
		}
	}
	if figures == nil {
		return [][]string{{rounds[0].row, "-", "-", "-", "-", "FAILED"}}
	}
	for _, t := range figures {
		var all []boundsRatio
		for _, r := range rounds {
			all = append(all, slices.DeleteFunc(slices.Clone(r.ratios), func(x boundsRatio) bool { return x.figure != t })...)
		}
		slices.SortFunc(all, func(a, b boundsRatio) int { return cmp.Compare(a.value, b.value) })
		chosen, worst := all[len(all)/2], all[len(all)-1]
		if t.worst {
			chosen = worst
		} else if t.throughput {
			chosen = all[(len(all)-1)/2]
		}
		result := ""
		if len(all) < len(rounds) {
			result = fmt.Sprintf("FAILED in %d of %d rounds", len(rounds)-len(all), len(rounds))
		} else if t == figureMemory && worst.value > memoryFactorMax {
			result = "FAILED"
		} else if t.againstEtcd {
			result = standing(all[0].value, worst.value)
		}
		rows = append(rows, []string{rounds[0].row, t.text, chosen.detail, format(chosen.value), formatRange(all[0].value, worst.value), result})
	}
	return rows
}

// progressRows has a line for each load of a row, with the sums over the rounds.
func progressRows(rounds []boundsResult) (rows [][]string) {
	for _, name := range pressureNames() {
		var sum tally
		ran, stalled := 0, 0
		for _, r := range rounds {
			if t := r.tallies[name]; t != nil {
				sum.Begun, sum.Completed = sum.Begun+t.Begun, sum.Completed+t.Completed
				sum.Retryable, sum.Refused = sum.Retryable+t.Retryable, sum.Refused+t.Refused
				ran++
				if t.Completed+t.Refused == 0 {
					stalled++
				}
			}
		}
		state := "yes"
		switch {
		case ran == 0:
			continue
		case stalled > 0:
			state = fmt.Sprintf("none in %d of %d rounds", stalled, ran)
		case sum.Completed == 0:
			state = "only rejections"
		}
		rows = append(rows, []string{rounds[0].row, name, fmt.Sprint(sum.Begun), fmt.Sprint(sum.Completed), fmt.Sprint(sum.Retryable), fmt.Sprint(sum.Refused), state})
	}
	return rows
}
