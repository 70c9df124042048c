package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// scalingResults holds all saved rounds of all parts.
type scalingResults []scalingResult

var scalingClusters = []struct {
	side  string
	nodes int
}{{"kvd", 3}, {"kvd", 6}, {"kvd", scalingNodes}, {"etcd", 3}, {"etcd", 5}}

// rounds returns a figure of a workload on a cluster, for each round.
func (all scalingResults) rounds(side string, nodes int, workload string, figure func(sizeResult) float64) (xs []float64) {
	for _, r := range all {
		for _, x := range r.Sizes {
			if x.Side == side && x.Nodes == nodes && x.Workload == workload {
				xs = append(xs, figure(x))
			}
		}
	}
	return xs
}

func sizeRate(x sizeResult) float64 { return x.Rate }

func (all scalingResults) growths() (runs []*growResult) {
	for _, r := range all {
		if r.Growth != nil {
			runs = append(runs, r.Growth)
		}
	}
	return runs
}

func (r *growResult) gain() float64 { return ratio(r.after(), r.beside()) }

var roundsHead = []string{"Figure", "Median", "Each round"}

func roundsRow(text string, xs []float64) []string {
	var each []string
	for _, x := range xs {
		each = append(each, format(x))
	}
	return []string{text, format(median(xs)), strings.Join(each, ", ")}
}

func (all scalingResults) summary() table {
	t := table{head: roundsHead}
	add := func(text string, xs []float64) { t.rows = append(t.rows, roundsRow(text, xs)) }
	for _, w := range scalingWorkloads {
		gains := all.rounds("kvd", scalingNodes, w.name, sizeRate)
		for i, base := range all.rounds("kvd", nodes, w.name, sizeRate) {
			gains[i] = ratio(gains[i], base)
		}
		add(w.name+", 9 nodes against 3", gains)
	}
	grown := func(text string, figure func(*growResult) float64) {
		var xs []float64
		for _, r := range all.growths() {
			xs = append(xs, figure(r))
		}
		add(text, xs)
	}
	grown("Skewed transfers per second on 3 nodes", (*growResult).before)
	grown("The same, three to five minutes after 6 nodes join", (*growResult).after)
	grown("The control of 3 nodes at that time", (*growResult).beside)
	grown("Skewed transfers, 9 nodes against 3", (*growResult).gain)
	grown("Seconds from the join until settled", func(r *growResult) float64 { return float64(r.settled() - r.Joined) })
	grown("Replica moves in the next five minutes", (*growResult).steadyMoves)
	grown("Failed requests while growing and shrinking", func(r *growResult) float64 { return float64(r.Failures) })
	return t
}

func (all scalingResults) sizes() table {
	t := table{head: []string{"Median"}}
	for _, c := range scalingClusters {
		t.head = append(t.head, fmt.Sprintf("%s, %d nodes", c.side, c.nodes))
	}
	add := func(text, workload string, figure func(sizeResult) float64) {
		row := []string{text}
		for _, c := range scalingClusters {
			row = append(row, format(median(all.rounds(c.side, c.nodes, workload, figure))))
		}
		t.rows = append(t.rows, row)
	}
	add("Idle node, % of its quota", transfersName, func(x sizeResult) float64 { return 100 * x.Idle / all[0].Quota })
	for _, w := range scalingWorkloads {
		add("**"+w.name+"** per second", w.name, sizeRate)
		add("CPU of all nodes for each, µs", w.name, func(x sizeResult) float64 { return ratio(1e6*x.Busy*float64(x.Nodes), x.Rate) })
		add("Quota used, %", w.name, func(x sizeResult) float64 { return math.Round(100 * x.Busy / all[0].Quota) })
	}
	return t
}

// report prints the tables.
func (all scalingResults) report(out io.Writer) {
	removals := slices.DeleteFunc(slices.Clone(all), func(r scalingResult) bool { return r.Removal == nil })
	if len(removals) > 0 {
		removals.removals().writeText(out)
	}
	if len(removals) == len(all) {
		return
	}
	all.summary().writeText(out)
	all.sizes().writeText(out)
	failures := 0
	for _, r := range all {
		for _, x := range r.Sizes {
			failures += x.Failures
		}
	}
	fmt.Fprintf(out, "  Failed requests in the clusters of fixed size: %d\n", failures)
}
