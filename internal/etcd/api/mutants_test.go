//go:build mutants

package api

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/checkers/planted"
)

// TestTestsShowMutants covers the planted bugs of the etcd port, which the simulator does not run.
func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){
		invariant.GapPassedByHub: func(tb testing.TB) { expectCompacted(tb, watchAcrossRestore(t, 50)) },
	})
}
