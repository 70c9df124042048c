package host

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	removalCheckEvery = 500 * time.Millisecond
	// removalSilence is how long the core may be silent before a node asks whether it still belongs to the cluster.
	removalSilence = 3 * time.Second
)

// AwaitRemoval returns kv.Denied once the cluster has removed or replaced this node, which has started, or else the context's error.
// Nobody sends anything to such a node, so it has to ask.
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
			return kv.Errorf(kv.Denied, "node %d was removed from its cluster for ever, and ends: it was decommissioned, or another node took its place. "+
				"With an empty data directory in place of %s it joins as a new node", self.Node, h.dir.Path())
		}
	}
	return ctx.Err()
}

// isRemoved reports whether a node is listed as removed, or was forgotten since. A node that has just joined may be missing in
// an old status too, but then so are all later ones.
func isRemoved(s *kv.Status, id kv.NodeID) bool {
	if i := slices.IndexFunc(s.Nodes, func(n kv.NodeReport) bool { return n.Info.ID == id }); i >= 0 {
		return s.Nodes[i].Info.Replaced
	}
	return slices.ContainsFunc(s.Nodes, func(n kv.NodeReport) bool { return n.Info.ID > id })
}
