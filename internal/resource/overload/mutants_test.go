//go:build mutants

package overload

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers bugs that cost throughput, and leave all results right.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.WaitsToDeadline: throughputLevelsOff,
		invariant.WindowFixed:     throughputLevelsOff,
		invariant.NoBudget:        throughputLevelsOff,
		invariant.TimeoutsIgnored: floodEnds,
		invariant.ShedLate:        callsAreShedUnread,
		invariant.StallRefused:    stalledDiskCausesNoRefusals,
		invariant.BegunWaits:      begunTransactionsPassNewWork,
	})
}
