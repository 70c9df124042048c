package host

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	removalCheckEvery = 500 * time.Millisecond
	// removalSilence is how long the core may be unresponsive before a node checks whether it still
	// belongs to the cluster.
	removalSilence = 3 * time.Second
)

// AwaitRemoval blocks until the cluster has removed or replaced this node, and then returns a
// kv.Denied error. If ctx is done first, it returns the context's error. The cluster sends nothing
// to a removed node, so AwaitRemoval polls. Call it after Start.
func (h *Host) AwaitRemoval(ctx context.Context) error {
	for pause := removalCheckEvery; sleep(ctx, pause); {
		pause = removalCheckEvery
		r := h.running.Load()
		if r == nil {
			continue
		}
		self := h.dir.Current()
		removed := r.info.Load().Replaced
		if at := r.coreAnswered(); !removed && (at == 0 || time.Duration(r.clock.Now()-at) > removalSilence) {
			a, err := h.askCore(ctx, r, &kv.AdminRequest{Status: &kv.StatusQuery{}})
			removed, pause = err == nil && a.Status.ClusterID == self.Cluster && isRemoved(a.Status, self.Node), removalSilence
		}
		if removed {
			return kv.Errorf(kv.Denied, "node %d was permanently removed from its cluster and is exiting: it was decommissioned or replaced by another node. "+
				"To join as a new node, start it with an empty data directory instead of %s", self.Node, h.dir.Path())
		}
	}
	return ctx.Err()
}

// isRemoved reports whether a status lists a node as removed or no longer lists it at all. A stale
// status may also omit a node that has just joined, but then it omits all higher IDs too.
func isRemoved(s *kv.Status, id kv.NodeID) bool {
	if i := slices.IndexFunc(s.Nodes, func(n kv.NodeReport) bool { return n.Info.ID == id }); i >= 0 {
		return s.Nodes[i].Info.Replaced
	}
	return slices.ContainsFunc(s.Nodes, func(n kv.NodeReport) bool { return n.Info.ID > id })
}
