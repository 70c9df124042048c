//go:build invariants

package sim

import (
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// TestInterleavings runs one seed of each interleaved scenario, and checks that work was suspended
// across changes of its replica, and that a seed repeats exactly.
func TestInterleavings(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	changed := 0
	for i, scenario := range interleavedScenarios() {
		c := Config{Seed: 1, Scenario: scenario, Duration: scenario.Duration / 2}
		r := mustRun(t, c)
		if r.Violation != nil || r.Counts["threads stalled"] == 0 {
			t.Errorf("%s: %d threads stalled, violation: %v", scenario.Name, r.Counts["threads stalled"], r.Violation)
		}
		if changed += r.Counts["replicas changed under a thread"]; i == 0 && mustRun(t, c).Digest != r.Digest {
			t.Errorf("%s: two runs of one seed differ", scenario.Name)
		}
	}
	if changed == 0 {
		t.Error("no replica was replaced, split or removed while work on it was suspended")
	}
}
