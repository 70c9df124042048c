package host

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/cadence"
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
		pause = cadence.Until(removalCheckEvery)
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
			return h.removedError()
		}
	}
	return ctx.Err()
}

func (h *Host) removedError() error {
	return kv.Errorf(kv.Denied, "node %d was permanently removed from its cluster and is exiting: it was decommissioned or replaced by another node. "+
		"To join as a new node, start it with an empty data directory instead of %s", h.dir.Current().Node, h.dir.Path())
}

// isRemoved applies isRemovedFrom to the nodes of a status.
func isRemoved(s *kv.Status, id kv.NodeID) bool {
	var registry []kv.NodeInfo
	for _, n := range s.Nodes {
		registry = append(registry, n.Info)
	}
	return isRemovedFrom(registry, id)
}

// isRemovedFrom reports whether a registry lists a node as removed or no longer lists it at all. A
// stale registry may also omit a node that has just joined, but then it omits all higher IDs too.
func isRemovedFrom(registry []kv.NodeInfo, id kv.NodeID) bool {
	if i := slices.IndexFunc(registry, func(n kv.NodeInfo) bool { return n.ID == id }); i >= 0 {
		return registry[i].Replaced
	}
	return slices.ContainsFunc(registry, func(n kv.NodeInfo) bool { return n.ID > id })
}
