//go:build mutants

package client_test

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers the planted bugs that need a leader to lose a pending version on request.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.PendingAnyTerm:  lostVersionsHaveNoEffect,
		invariant.PendingReadOn:   lostVersionsHaveNoEffect,
		invariant.PendingReturned: lostVersionsHaveNoEffect,
	})
}
