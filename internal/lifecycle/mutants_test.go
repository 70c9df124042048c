//go:build mutants

package lifecycle

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// Only one simulated run in several hundred has the timing that these bugs need.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.MuteRefuserBelieved: refusalOfAnExitingNode,
		invariant.RefuserBelieved:     refusalOfANamesake,
		invariant.GrownCopyMute:       namesakeHearsTheHistory,
		invariant.FirstAddressUnknown: moveBeforeTheFirstRegistry,
	})
}
