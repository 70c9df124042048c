// Package held lets kvd's own tests hold a cluster of package kvtest at an older version.
package held

import (
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TB takes the place of the test in a constructor of package kvtest.
type TB struct {
	testing.TB
	// Version is the --cluster-version-max of each node that starts or restarts.
	Version kv.Version
	// Stalled makes the nodes refuse adoptions, so that the conversion of the expiry index makes no progress.
	Stalled atomic.Bool
}

// ClusterVersionMax returns tb.Version. Package kvtest looks for this method.
func (tb *TB) ClusterVersionMax() kv.Version { return tb.Version }

// Refuses reports whether a commit must fail. Package kvtest looks for this method too.
func (tb *TB) Refuses(q *kv.Commit) bool { return q.Adopts() && tb.Stalled.Load() }
