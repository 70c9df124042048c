package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// pairedResult holds the results of a pairing. Each array has an element for each variant.
type pairedResult struct {
	pairing
	turns  [2][]figures
	errors [2]int64
	// wholeCPU is the CPU time of the variant's cluster during the turns of both, per operation. It
	// includes the flushes and compactions that run on into the other variant's turn.
	wholeCPU [2]float64
	failure  error
}

// estimate is a median of ratios with its confidence interval.
type estimate struct{ median, low, high float64 }

// estimateOf returns the median with its 95 % confidence interval by the sign test, which assumes no
// distribution. Fewer than six ratios get their range.
func estimateOf(ratios []float64) estimate {
	sorted := slices.DeleteFunc(slices.Clone(ratios), math.IsNaN)
	slices.Sort(sorted)
	n := len(sorted)
	if n == 0 {
		return estimate{math.NaN(), math.NaN(), math.NaN()}
	}
	// below is the probability that at most k of the n ratios lie below the true median.
	k, exactly := 0, math.Pow(0.5, float64(n))
	for below := exactly; ; k++ {
		exactly *= float64(n-k) / float64(k+1)
		if below += exactly; below > 0.025 {
			return estimate{median(sorted), sorted[k], sorted[n-1-k]}
		}
	}
}

// ratios compares the two turns of each pair.
func (r pairedResult) ratios(m metric) estimate {
	var all []float64
	for i := range r.turns[1] {
		all = append(all, ratio(r.turns[1][i][m], r.turns[0][i][m]))
	}
	return estimateOf(all)
}

// rows returns one table row per metric.
func (r pairedResult) rows() (rows [][]string) {
	for _, m := range r.metrics {
		cells := []string{r.name(), metricNames[m]}
		if r.failure != nil {
			rows = append(rows, append(cells, "-", "-", "-", "-", "-", "-", "FAILED: "+oneLine(r.failure.Error())))
			continue
		}
		e, cpu := r.ratios(m), r.ratios(serverCPUMicros).median
		if r.ofBuilds && r.point.trial == nil {
			cpu = ratio(r.wholeCPU[1], r.wholeCPU[0])
		}
		rows = append(rows, append(cells, format(medians(r.turns[0])[m]), format(medians(r.turns[1])[m]),
			format(e.median), format(e.low)+" - "+format(e.high), fmt.Sprint(len(r.turns[1])), format(cpu), fmt.Sprintf("%d, %d", r.errors[0], r.errors[1])))
	}
	return rows
}

// pairedTables returns the comparison of builds and that of snapshot semantics, in Markdown.
func pairedTables(all []pairedResult) string {
	head := func(reference, other string) table {
		return table{head: []string{"point", "figure", reference, other, "ratio", "interval", "pairs", "ratio of server CPU/op", "errors"}}
	}
	builds, snapshots := head("baseline", "kvd"), head("lazy snapshots", "default")
	for _, r := range all {
		t := &snapshots
		if r.ofBuilds {
			t = &builds
		}
		t.rows = append(t.rows, r.rows()...)
	}
	var b strings.Builder
	for _, t := range []table{builds, snapshots} {
		if len(t.rows) > 0 {
			t.writeMarkdown(&b)
		}
	}
	return b.String()
}
