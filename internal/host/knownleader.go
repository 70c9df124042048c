package host

import (
	"context"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// KnownLeader returns the leader of a partition according to this node's replica, or 0 if the
// replica knows of none. It uses neither the disk nor the network. ok is false if the node has no
// running replica of the partition, or if ctx is done first.
func (h *Host) KnownLeader(ctx context.Context, p kv.PartitionID) (leader kv.NodeID, ok bool) {
	r := h.running.Load()
	if r == nil {
		return 0, false
	}
	known := make(chan kv.NodeID, 1)
	r.loops.of(p).do(func(n *node.Node, _ kv.Instant) {
		if leader, ok := n.KnownLeader(p); ok {
			known <- leader
		}
		close(known)
	})
	select {
	case leader, ok = <-known:
	case <-r.ended:
	case <-ctx.Done():
	}
	return leader, ok
}
