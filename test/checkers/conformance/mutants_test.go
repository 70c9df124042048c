//go:build mutants

package conformance

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
)

// TestSeedsFindMutants checks that generated programs find the planted bugs of the clients and the
// API. It needs the binaries that `make mutants` builds.
func TestSeedsFindMutants(t *testing.T) {
	python := havePython(t)
	sound := newTestbed(t, false, python)
	for _, m := range []invariant.Mutant{
		invariant.OpenScanUnchecked, invariant.ScanKeepsBuffer, invariant.OutcomeByName, invariant.TwoExpiries, invariant.ReleaseHidesLoss,
	} {
		t.Run(string(m), func(t *testing.T) {
			if p, found := sound.runSeed(seedThatFinds(t, m, python)); found != nil {
				t.Error("the seed also fails without the bug: ", p.report(found))
			}
		})
	}
}

// seedThatFinds plants a bug in this process and in a new cluster, and returns the first seed
// without TLS that has a conclusive finding.
func seedThatFinds(t *testing.T, m invariant.Mutant, python []string) uint64 {
	const seedsMax = 200
	t.Setenv("PLANTED_BUG", string(m))
	invariant.Plant(m)
	defer invariant.Plant("")
	b := newTestbed(t, false, python)
	for seed := uint64(1); seed <= seedsMax; seed++ {
		if userOf(seed) != anonymous {
			continue
		}
		if p, found := b.runSeed(seed); found != nil && !found.inconclusive {
			t.Logf("seed %d:\n%s\n%s", seed, p.log[len(p.log)-1], found.text)
			return seed
		}
	}
	t.Fatalf("no seed up to %d finds the bug", seedsMax)
	return 0
}
