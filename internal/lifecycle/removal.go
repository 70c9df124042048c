package lifecycle

import (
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
// kv.Denied error. It returns nil if the task is stopped first. The cluster sends nothing to a removed
// node, so AwaitRemoval polls.
func (p *Process) AwaitRemoval(t Task) error {
	for pause := removalCheckEvery; t.Sleep(pause); {
		pause = p.untilTick(removalCheckEvery)
		if !p.running {
			continue
		}
		if p.replaced {
			return p.removedError()
		}
		if silence, ever := p.Node.CoreSilence(); ever && silence <= removalSilence {
			continue
		}
		pause = removalSilence
		a, err := p.Node.AskCore(t, &kv.AdminRequest{Status: &kv.StatusQuery{}})
		if self := p.Machine.Store(); err == nil && a.Status.ClusterID == self.Cluster &&
			isRemoved(a.Status, self.Node) {
			return p.removedError()
		}
	}
	return nil
}

func (p *Process) removedError() error {
	return kv.Errorf(kv.Denied, "node %d was permanently removed from its cluster and is exiting: it was decommissioned or replaced by another node. "+
		"To join as a new node, start it with an empty data directory instead of %s", p.Machine.Store().Node, p.Data)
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
