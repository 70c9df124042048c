//go:build mutants

package daemon

import (
	"os"

	"github.com/kvd-db/kvd/internal/invariant"
)

// init lets a test enable a planted bug in the nodes that it starts.
func init() { invariant.Plant(invariant.Mutant(os.Getenv("PLANTED_BUG"))) }
