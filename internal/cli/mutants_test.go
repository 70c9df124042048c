//go:build mutants

package cli

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestUndoModelShowsMutants covers the planted bugs of kvcli undo, which the simulator does not run.
func TestUndoModelShowsMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.UndoOverlooksRecreated: undoAccountsForEveryKey,
		invariant.UndoOverlooksRepeated:  undoAccountsForEveryKey,
		invariant.UndoKeepsOverwrites:    undoAccountsForEveryKey,
	})
}
