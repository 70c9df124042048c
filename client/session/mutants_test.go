//go:build mutants

package session

import (
	"testing"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/test/planted"
)

func TestTestsShowMutants(t *testing.T) {
	planted.Each(t, map[invariant.Mutant]func(testing.TB){invariant.LocalMapProvesDrop: onlyTheLeaderEndsACall})
}
