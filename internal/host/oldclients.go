package host

import (
	"fmt"
	"strings"

	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// oldClientsReturn is the number of checks after a start within which running clients have reconnected.
const oldClientsReturn = 5

// oldClientsCheck returns a check that names the clients of release 0.6.0 which rely on the expiry index, and
// makes the node delay the upgrade for them (rule V12). Setting Options.ClusterVersionMax to the new version
// forces the upgrade.
func (h *Host) oldClientsCheck() func() []kv.Problem {
	checks := 0
	return func() []kv.Problem {
		r, forced := h.running.Load(), h.options.ClusterVersionMax >= kv.VersionSafeDefaults
		if r == nil || forced || h.InProcess() != nil || h.Version() >= kv.VersionSafeDefaults {
			return nil
		}
		checks++
		clients := h.meter.OldClients()
		wait := len(clients) > 0 || checks <= oldClientsReturn && h.meter.MayHaveIndex()
		r.loops[0].do(func(n *node.Node, _ kv.Instant) { n.AwaitClients(wait) })
		if len(clients) == 0 {
			return nil
		}
		return []kv.Problem{{Sort: kv.SortAdvice, Text: fmt.Sprintf(
			"these clients of release 0.6.0 have used TTLs or taken backups in the last %.0f minutes, which would fail at version %d: %s; "+
				"upgrade them, or force the upgrade with --cluster-version-max %[2]d",
			usage.OldClientsKept.Minutes(), kv.VersionSafeDefaults, strings.Join(clients, ", "))}}
	}
}
