//go:build mutants

package view

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

func TestMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){invariant.FollowerLocksCut: ignoredLocksHideNoCommit})
}
