//go:build mutants

package route

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers bugs that the simulator finds only with a rare rhythm of faults.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.ProbationDoubles: probationGrowsFourfold,
		invariant.BurstIsLoss:      lossNeedsALastingRate,
	})
}
