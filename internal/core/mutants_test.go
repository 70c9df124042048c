//go:build mutants

package core

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers a bug that the simulator finds only with a rare rhythm of faults, one that
// the confirmation of admin requests hides, and those that only the store of an earlier release shows.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.FlappingFilled: flappingNodeGetsNoReplicas,
		invariant.PolicyGoesBack: policyNeverGoesBack,

		invariant.OldLeadEndsTTL:    boundOfAnOldStore,
		invariant.OldVotersLowered:  oldEntriesKeepTheirEffect,
		invariant.OldSplitEarly:     oldEntriesKeepTheirEffect,
		invariant.OldDropRemembered: oldEntriesKeepTheirEffect,
		invariant.OldJoinDisplaces:  oldEntriesKeepTheirEffect,
		invariant.OldBackupsTracked: oldEntriesKeepTheirEffect,
		invariant.OldSplitAutomatic: oldEntriesKeepTheirEffect,
		invariant.OldDropRefused:    oldEntriesKeepTheirEffect,
	})
}
