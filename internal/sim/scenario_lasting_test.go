package sim

import "testing"

// TestRoutedWorkIsDone is like TestWorkIsDone, for the scenarios with routes.
func TestRoutedWorkIsDone(t *testing.T) {
	skipIfShort(t)
	for _, x := range []struct {
		scenario string
		seed     uint64
		least    map[string]int
	}{
		{"routed-leases", 3, map[string]int{"routes relayed": 2, "routes direct again": 2, "read": 500, "election": 4}},
		{"lasting-flapping", 1, map[string]int{"routes relayed": 2, "tasks under lasting faults": 100, "split": 1}},
	} {
		r := mustPass(t, Config{Seed: x.seed, Scenario: Find(x.scenario)})
		for what, least := range x.least {
			if r.Counts[what] < least {
				t.Errorf("%s: %d of %q happened, want at least %d: %v", x.scenario, r.Counts[what], what, least, r.Counts)
			}
		}
	}
}
