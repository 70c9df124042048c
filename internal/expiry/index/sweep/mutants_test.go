//go:build mutants

package sweep

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers the bugs that the simulator reaches in only one of hundreds of seeds.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.SweptByGuess:    entryWrittenBehindASweepIsFound,
		invariant.VoidEntriesKept: voidEntriesArePruned,
		invariant.MovedUnseen:     entryMovedBehindASweepIsFound,
	})
}
