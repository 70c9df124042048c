package sim

import (
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

// bootCases lists what the seeds of each boot scenario must reach between them.
var bootCases = map[string][]string{
	"boot-founding":  {"call lost", "call late", "crash at an update", "partition", "one name for all nodes", "clone of an empty store", "wipe during the founding"},
	"boot-restoring": {"partition", "race of two majorities", "restored beside old members"},
	"boot-copies": {
		"rollback witnessed", "copy started alone", "copy without --join", "return of a lost node",
		"return of a lost node that has nobody to ask", "clone beside its original",
		"empty directory", "all addresses change", "writes exported from a copy",
	},
	"boot-grown":     {"copy has grown by two", "writes exported from a copy"},
	"boot-foreign":   {"foreign directory", "cold start", "single node told to join", "list with two clusters", "list with two clusters and an ID", "all volumes missing"},
	"boot-recovered": {"recovered twice", "recovery plan deleted", "lone copy of a lost node", "copy from before the recovery", "both clusters start"},
}

// TestBootSeedsTwice checks that one seed of each boot scenario passes, and that a second run is identical.
func TestBootSeedsTwice(t *testing.T) {
	for _, c := range bootScenarios() {
		run := Config{Seed: 2, Scenario: c}
		if first, again := mustPass(t, run), mustPass(t, run); first.Digest != again.Digest {
			t.Errorf("%s has the digests %016x and %016x", c.Name, first.Digest, again.Digest)
		}
	}
}

// TestBootCases runs seeds until each case has occurred. All of them must pass.
func TestBootCases(t *testing.T) {
	testenv.Long(t)
	skipIfShort(t)
	const seedsMax = 200
	for _, c := range bootScenarios() {
		seen, seed := map[string]int{}, uint64(0)
		for _, want := range bootCases[c.Name] {
			for seen[want] == 0 {
				if seed++; seed > seedsMax {
					t.Fatalf("none of %d seeds of %s has the case %q", seedsMax, c.Name, want)
				}
				for name, n := range mustPass(t, Config{Seed: seed, Scenario: c}).Counts {
					seen[name] += n
				}
			}
		}
	}
}
