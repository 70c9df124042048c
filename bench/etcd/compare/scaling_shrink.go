package main

import (
	"context"
	"fmt"
)

// shrinkBefore is the number of seconds on nine nodes in the part "shrink". By then, placement has
// begun to move and split the loaded partitions. A removal before that is much cheaper.
const shrinkBefore = 90

func (g *growRun) shrinkPhases(ctx context.Context) error {
	if err := g.until(ctx, func(now int) bool { return now >= shrinkBefore }); err != nil {
		return err
	}
	return g.leave(ctx)
}

// share returns the throughput between two times, divided by that of the control.
func (r *growResult) share(from, to int) float64 {
	return ratio(r.Commits.rate(to, to-from), r.Control.rate(to, to-from))
}

// sinceLeaving counts the events of one kind since the removal began.
func (r *growResult) sinceLeaving(kind string) (count float64) {
	for _, e := range r.Events {
		if e.Kind == kind && e.At > r.Leaving {
			count++
		}
	}
	return count
}

// removals returns the table of rounds of "shrink".
func (all scalingResults) removals() table {
	t := table{head: roundsHead}
	add := func(text string, figure func(*growResult) float64) {
		var xs []float64
		for _, r := range all {
			xs = append(xs, figure(r.Removal))
		}
		t.rows = append(t.rows, roundsRow(text, xs))
	}
	add("Throughput during the removal, against the control", func(r *growResult) float64 { return r.share(r.Leaving, r.Left) })
	add(fmt.Sprintf("The same in the next %d s", growAfter), func(r *growResult) float64 { return r.share(r.Left, r.Left+growAfter) })
	add("Seconds to remove 6 nodes", func(r *growResult) float64 { return float64(r.Left - r.Leaving) })
	add("Replica moves", func(r *growResult) float64 { return r.sinceLeaving("move-replica") })
	add("Abandoned moves", func(r *growResult) float64 { return r.sinceLeaving("given-up") })
	add("Failed requests", func(r *growResult) float64 { return float64(r.Failures) })
	return t
}
