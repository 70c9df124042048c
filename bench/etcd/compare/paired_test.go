package main

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
)

// The ranks are those of the binomial tables for the sign test.
func TestEstimateOf(t *testing.T) {
	for n, rank := range map[int]float64{1: 1, 4: 1, 6: 1, 8: 1, 9: 2, 12: 3, 20: 6, 100: 40} {
		ratios := []float64{math.NaN()}
		for i := n; i > 0; i-- {
			ratios = append(ratios, float64(i))
		}
		if got, want := estimateOf(ratios), (estimate{float64(n+1) / 2, rank, float64(n+1) - rank}); got != want {
			t.Errorf("of 1..%d: %v, want %v", n, got, want)
		}
	}
}

// The machine's speed varies by a factor of four, and the ratio within each pair does not.
func TestPairedTables(t *testing.T) {
	r := pairedResult{pairing: pairingsOf(speedPoints[0], settings{baseline: "old"})[0], wholeCPU: [2]float64{2, 3}, errors: [2]int64{0, 7}}
	for _, speed := range []float64{1000, 4000, 2000} {
		r.turns[0], r.turns[1] = append(r.turns[0], figures{opsPerSecond: speed}), append(r.turns[1], figures{opsPerSecond: 0.9 * speed})
	}
	failed := r
	failed.failure = errors.New("no start")
	text := pairedTables([]pairedResult{r, failed})
	for _, want := range []string{"| put64 | ops/s | 2000 | 1800 | 0.900 | 0.900 - 0.900 | 3 | 1.50 | 0, 7 |", "| FAILED: no start |"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}

func TestPairings(t *testing.T) {
	var affected []string
	for _, p := range points {
		builds := 0
		for _, x := range pairingsOf(p, settings{baseline: "old", modes: modes{snapshotCost: true}}) {
			a, b := x.variants[0], x.variants[1]
			if x.ofBuilds {
				builds += len(x.metrics)
				if a.side != sideBaseline || b.side != "kvd" || a.lazy != b.lazy || a.lazy == (p.group == groupEtcd) || a.variant != b.variant {
					t.Errorf("%s compares the builds by %+v and %+v", p.name, a, b)
				}
				continue
			}
			affected = append(affected, p.name)
			if a.side != "kvd" || b.side != "kvd" || !a.lazy || b.lazy {
				t.Errorf("%s compares the snapshots by %+v and %+v", p.name, a, b)
			}
		}
		if builds != len(p.comparisons) {
			t.Errorf("%s has %d comparisons, and the builds are compared by %d figures", p.name, len(p.comparisons), builds)
		}
	}
	if !slices.Contains(affected, "view10") || !slices.Contains(affected, "putsbesidescan") || slices.Contains(affected, "get64") {
		t.Errorf("the cost of snapshots is measured on %v", affected)
	}
}

func TestPairedDefaults(t *testing.T) {
	s, err := parse([]string{"-baseline", "old", "-rounds", "3"})
	if err != nil || s.rounds != 3 || s.seconds != pairedSeconds || s.scale != pairedScale || s.points != "speed,transactions,etcd" {
		t.Errorf("%+v, %v", s, err)
	}
	if s, err = parse([]string{"-baseline", "old", "-bad-day"}); err != nil || s.rounds != 3 || s.seconds != 0 {
		t.Errorf("a bad day takes the defaults of a paired comparison: %+v, %v", s, err)
	}
	if _, err = parse([]string{"-baseline", "old", "-orders"}); err == nil {
		t.Error("-orders accepts a baseline that it ignores")
	}
}
