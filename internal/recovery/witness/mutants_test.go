//go:build mutants

package witness

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.CopyStopsWitness: onlyTheOutnumberedSideStops,
		invariant.DisputedCopyRuns: onlyTheOutnumberedSideStops,
	})
}
