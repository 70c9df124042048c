package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"
)

const (
	// The growing lists of a request have these lengths.
	small, large = 40, 400
	// growthMax separates a sort, whose work grows about 16 times, from a nested loop, which grows 100
	// times.
	growthMax = 45
	// runsIgnored is a quarter of the runs of a triangular loop. A block that runs less often may have
	// grown only because small requests take another path.
	runsIgnored = large * large / 8
)

// periodic matches the code of the passes that measure and collect partitions, which can outlast several
// requests, and the decoders that they call. A request that calls those too often shows at its own loop.
var periodic = regexp.MustCompile(`/mvcc/(measure|gc|tally|keys|value|comparer|properties)\.go:`)

// request prepares a request whose growing lists have length n, and returns the function that sends it.
type request func(t *testing.T, n int) (send func())

// findings returns the blocks that grow too fast. The node's periodic work counts too, and can only add
// to a count, so a finding must survive the lowest counts of three measurements.
func findings(t *testing.T, r request, count counter) (found []string) {
	few, many := count(t, r(t, small)), count(t, r(t, large))
	proportionate := func(block string, runs int) bool {
		return runs <= max(runsIgnored, growthMax*few[block]) || periodic.MatchString(block)
	}
	maps.DeleteFunc(many, proportionate)
	for again := 0; again < 2 && len(many) > 0; again++ {
		next := count(t, r(t, large))
		for block, runs := range many {
			many[block] = min(runs, next[block])
		}
		maps.DeleteFunc(many, proportionate)
	}
	for _, block := range slices.Sorted(maps.Keys(many)) {
		found = append(found, fmt.Sprintf("%s ran %d times for %d items, and %d times for %d",
			block, few[block], small, many[block], large))
	}
	return found
}

// measure runs a case as a subtest.
func measure(t *testing.T, name string, r request) {
	t.Run(name, func(t *testing.T) {
		if len(findings(t, r, countByNumber)) > 0 {
			for _, finding := range findings(t, r, countByLine) {
				t.Error(finding)
			}
		}
	})
}

// checkControl proves that both counters find a nested loop, and accept a sort.
func checkControl(t *testing.T) {
	sorting := func(list []int) { slices.SortFunc(list, func(a, b int) int { return a - b }) }
	nested := func(list []int) {
		for _, a := range list {
			_ = slices.IndexFunc(list, func(b int) bool { return a == b })
		}
	}
	on := func(work func([]int), times int) request {
		return func(_ *testing.T, n int) func() {
			list := rand.New(rand.NewPCG(1, 2)).Perm(times * n)
			return func() { work(list) }
		}
	}
	for _, count := range []counter{countByNumber, countByLine} {
		if found := findings(t, on(sorting, 20), count); len(found) > 0 {
			t.Errorf("a sort has the findings %q", found)
		}
		if len(findings(t, on(nested, 1), count)) == 0 {
			t.Error("a nested loop has no finding")
		}
	}
}
