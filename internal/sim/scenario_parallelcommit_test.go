package sim

import (
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// TestParallelTrapsAreSprung checks that the parallel commit scenarios trigger their traps.
func TestParallelTrapsAreSprung(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	for name, trap := range map[string]string{
		"parallel-outcomes": "stage held", "parallel-terms": "stage held", "parallel-auto": "stage held", "parallel-skews": "coordinator killed",
		"parallel-ghost": "recovered while its coordinator counts",
	} {
		r := mustRun(t, Config{Seed: 1, Scenario: Find(name)})
		if r.Violation != nil {
			t.Errorf("%s: %s", name, r.Violation)
		}
		if r.Counts[trap] == 0 || r.Counts["commit"] == 0 {
			t.Errorf("%s: %q never happened, or nothing was committed: %v", name, trap, r.Counts)
		}
	}
}
