//go:build mutants

package kvtest_test

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers the planted bugs of package client, which the simulator does not run.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.OwnerUnchecked:     formerOwnerCannotCommit,
		invariant.OpenScanUnchecked:  yieldedRowsAreValidated,
		invariant.ScanKeepsBuffer:    yieldedRowsAreValidated,
		invariant.OutcomeByName:      outcomeStaysWithItsKeyspace,
		invariant.ReadBeforeKeyspace: noReadPrecedesItsKeyspace,
		invariant.TwoExpiries:        oneCommitGivesOneExpiry,
	})
}
