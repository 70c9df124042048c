//go:build mutants

package link

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants: the planted bugs of what only real nodes do fail the tests that show the rules.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){invariant.TwinsHeard: copiesAreNotHeard})
}
