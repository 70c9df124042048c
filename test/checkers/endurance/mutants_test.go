package endurance

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
)

// shownBy names the figure that each planted bug must push out of its bounds. The bugs affect different
// figures, so one run can test them all.
var shownBy = map[invariant.Mutant]string{
	invariant.MovingThresholdUnused: etcdUsage,
	invariant.LargeValuesUncounted:  "bytes",
}

// plantBugs enables the bugs in the nodes that start from now on.
func plantBugs(t *testing.T) {
	var names []string
	for bug := range shownBy {
		names = append(names, string(bug))
	}
	t.Setenv("PLANTED_BUG", strings.Join(names, ","))
}

// expectBugs checks that every planted bug shows among the figures that are out of bounds.
func (r *run) expectBugs(outside []figure) {
	for _, bug := range slices.Sorted(maps.Keys(shownBy)) {
		if slices.ContainsFunc(outside, func(f figure) bool { return f.name == shownBy[bug] }) {
			r.Logf("%s is caught", bug)
		} else {
			r.Errorf("%s is missed", bug)
		}
	}
}
