//go:build mutants

package upgrade

import (
	"errors"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestKilledClustersShowMutants checks that the lagging nodes really apply old entries. It needs the
// binaries that `make mutants` builds. Package core covers the other bugs of rule V10, and the first
// release, whose lagging node gets a snapshot.
func TestKilledClustersShowMutants(t *testing.T) {
	for m, k := range map[invariant.Mutant]killed{
		invariant.OldDropRemembered: {second, 8},
		invariant.OldSplitAutomatic: {second, 8},
		invariant.OldBackupsTracked: {third, 9},
		invariant.OldDropRefused:    {sixth, 11},
	} {
		t.Run(string(m), func(t *testing.T) {
			t.Setenv("PLANTED_BUG", string(m))
			k.open(t, func(c *cluster.Cluster) {
				c.Eventually(t, "the replicas of the core differ", func() error {
					if r := c.CLI(t, "check"); !strings.Contains(r.Stderr, "partition 1 differs") {
						return errors.New(r.String())
					}
					return nil
				})
			})
		})
	}
}
