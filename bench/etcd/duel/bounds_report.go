package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// boundsTarget is a ratio that should be at most the goal, and must be at most the floor.
type boundsTarget struct {
	text        string
	floor, goal float64
	worst       bool // the worst round counts instead of the median
	atLeast     bool // the floor and the goal are minimums instead
}

var (
	targetMemory = boundsTarget{text: "peak memory against the limit", floor: 1.25, goal: 1.1, worst: true}
	targetPuts   = boundsTarget{text: "p99 of small puts against alone", floor: 10, goal: 3}
	targetGets   = boundsTarget{text: "p99 of small gets against alone", floor: 10, goal: 3}
	targetWatch  = boundsTarget{text: "longest delay of an unrelated watch against etcd", floor: 1, goal: 0.5}
	targetSpace  = boundsTarget{text: "engine bytes against live data", floor: 2, goal: 1.3}
	targetTake   = boundsTarget{text: "median take against a new queue", floor: 3, goal: 1.2}
)

// boundsRatio is a measured ratio, with the figures behind it.
type boundsRatio struct {
	target boundsTarget
	value  float64
	detail string
}

// compareLatencies divides milliseconds. A base that failed gives no ratio.
func compareLatencies(t boundsTarget, x, base float64) boundsRatio {
	r := boundsRatio{target: t, value: ratio(x, base), detail: fmt.Sprintf("%s against %s ms", format(x), format(base))}
	if math.IsInf(base, 1) {
		r.value = math.NaN()
	}
	return r
}

// boundsResult is one row in one round.
type boundsResult struct {
	row     string
	ratios  []boundsRatio
	tallies map[string]*tally // by load
	notes   []string
}

func (r boundsResult) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "  %s\n", strings.Join(append([]string{r.row}, r.notes...), "; "))
	for _, x := range r.ratios {
		fmt.Fprintf(&b, "    %s: %s (%s)\n", x.target.text, format(x.value), x.detail)
	}
	for _, name := range slices.Sorted(maps.Keys(r.tallies)) {
		t := r.tallies[name]
		fmt.Fprintf(&b, "    %s: %d begun, %d completed, %d refused retryably, %d refused for good\n", name, t.Begun, t.Completed, t.Retryable, t.Refused)
	}
	return b.String()
}

// boundsTables merges the rounds of each row. The tables hold a summary of the heavy loads, the
// ratios, the progress of the loads, and notes and errors.
func boundsTables(results []boundsResult) string {
	summary := table{head: []string{"row", targetMemory.text, targetPuts.text, targetGets.text, "completed in all rounds"}}
	ratios := table{head: []string{"row", "point", "ratio", "rounds", "floor", "goal", "verdict", "that round"}}
	progress := table{head: []string{"row", "load", "begun", "completed", "refused retryably", "refused for good", "progress"}}
	notes := table{head: []string{"row", "count", "note or error"}}
	byRow := map[string][]boundsResult{}
	for _, r := range results {
		byRow[r.row] = append(byRow[r.row], r)
	}
	for _, r := range results {
		rounds := byRow[r.row]
		delete(byRow, r.row)
		summary.rows = append(summary.rows, summaryRows(rounds)...)
		ratios.rows = append(ratios.rows, ratioRows(rounds)...)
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
			notes.rows = append(notes.rows, []string{r.row, fmt.Sprint(counts[text]), text})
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

// summaryRows has one line if the row has loads. It shows their completed work beside memory and
// latency, which a node could otherwise improve by starving the loads.
func summaryRows(rounds []boundsResult) [][]string {
	var work []string
	for _, line := range progressRows(rounds) {
		load, completed, state := line[1], line[3], line[6]
		if state != "yes" {
			completed += " (" + state + ")"
		}
		work = append(work, load+": "+completed)
	}
	if work == nil {
		return nil
	}
	ratios := map[string]string{}
	for _, line := range ratioRows(rounds) {
		ratios[line[1]] = line[2]
	}
	return [][]string{{rounds[0].row, ratios[targetMemory.text], ratios[targetPuts.text], ratios[targetGets.text], strings.Join(work, ", ")}}
}

// ratioRows has a line for each ratio of a row. Of two middle rounds the worse one counts.
func ratioRows(rounds []boundsResult) (rows [][]string) {
	var targets []boundsTarget
	for _, r := range rounds {
		for _, x := range r.ratios {
			if !slices.Contains(targets, x.target) {
				targets = append(targets, x.target)
			}
		}
	}
	for _, t := range targets {
		var all []boundsRatio
		for _, r := range rounds {
			all = append(all, slices.DeleteFunc(slices.Clone(r.ratios), func(x boundsRatio) bool { return x.target != t })...)
		}
		slices.SortFunc(all, func(a, b boundsRatio) int { return cmp.Compare(a.value, b.value) })
		chosen, worst := all[len(all)/2], all[len(all)-1]
		if t.worst {
			chosen = worst
		} else if t.atLeast {
			chosen = all[(len(all)-1)/2]
		}
		v := verdict{floor: t.floor, goal: t.goal, atMost: !t.atLeast}
		judged := v.judge(chosen.value)
		if len(all) < len(rounds) {
			judged += fmt.Sprintf(" in %d of %d rounds; the others FAILED", len(all), len(rounds))
		}
		rows = append(rows, []string{
			rounds[0].row, t.text, format(chosen.value), format(all[0].value) + " - " + format(worst.value),
			v.limit(t.floor), v.limit(t.goal), judged, chosen.detail,
		})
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
			state = fmt.Sprintf("NONE in %d of %d rounds", stalled, ran)
		case sum.Completed == 0:
			state = "only refusals"
		}
		rows = append(rows, []string{rounds[0].row, name, fmt.Sprint(sum.Begun), fmt.Sprint(sum.Completed), fmt.Sprint(sum.Retryable), fmt.Sprint(sum.Refused), state})
	}
	return rows
}
