package sim

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// TestContention checks that the scenarios of add locks and of progress pass, and that they reach their
// cases within a few seeds.
func TestContention(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	const seedsMax = 5
	for _, x := range []struct {
		scenario string
		duration time.Duration
		counts   []string
	}{
		{"additions-leaders", 2 * time.Second, []string{"add locks", "records of one partition", "records without versions", "commit expectation failed", "protected reads"}},
		{"additions-late", 2 * time.Second, []string{"folds of duplicates", "read of a follower", "transactions told by feeds"}},
		{"additions-queries", time.Second, []string{"folds"}},
		{"additions-parallel", 2 * time.Second, []string{"folds", "staged add locks"}},
		{"additions-splits", 2 * time.Second, []string{"folds", "split"}},
		{"live-additions", 0, []string{"folds"}},
		{"live-wide", 0, []string{"folds"}},
		{"live-claims", 0, []string{"transaction again"}},
		{"live-ties", 0, []string{"commit conflict"}},
		{"live-scans", 0, []string{"protected reads"}},
	} {
		t.Run(x.scenario, func(t *testing.T) {
			c, counts := Config{Scenario: Find(x.scenario), Duration: x.duration}, map[string]int{}
			for _, want := range x.counts {
				for counts[want] == 0 {
					if c.Seed++; c.Seed > seedsMax {
						t.Fatalf("none of %d seeds counts %q: %v", seedsMax, want, counts)
					}
					for what, n := range mustPass(t, c).Counts {
						counts[what] += n
					}
				}
			}
		})
	}
}
