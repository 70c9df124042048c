//go:build mutants

package mvcc

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// shownHere are planted bugs of this package that need a view to be open while something is written, or come to no harm
// with all the rest, each with the test that shows it.
var shownHere = map[invariant.Mutant]func(testing.TB){
	invariant.AtHandEarly:  olderViews,
	invariant.AtHandLate:   lateViews,
	invariant.AtHandKept:   replicaGoes,
	invariant.AtHandUnder:  resolvedLate,
	invariant.AtHandStale:  readsBring,
	invariant.AtHandIngest: snapshotComes,

	invariant.DeadRunKept:    deadRunsHideNothing,
	invariant.DeadRunTooNew:  deadRunsHideNothing,
	invariant.DeadRunLate:    deadRunsHideNothing,
	invariant.DeadRunBridged: deadRunsHideNothing,
	invariant.DeadRunWritten: writesDuringAScan,

	invariant.BacklogStale: backlogsChangeNoPage,

	invariant.CreateOvertakes: formerOwnersStayAway,
	invariant.IngestOvertakes: collectionBesideIngestion,

	invariant.ShortRowsStay: recordsReplaced,

	invariant.ExciseUnchecked: damageBesideASnapshot,
	invariant.ResolvedAgain:   resolvedVersionsStay,
}

func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, shownHere)
}
