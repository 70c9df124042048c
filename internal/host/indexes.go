package host

import (
	"context"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// Indexes returns the commit index and the applied index of this node's replica of a partition. It
// uses neither the disk nor the network. The error is WrongPartition if the node runs no replica of
// the partition.
func (h *Host) Indexes(ctx context.Context, p kv.PartitionID) (commit, applied kv.LogIndex, _ *kv.Error) {
	r := h.running.Load()
	if r == nil {
		return 0, 0, kv.Errorf(kv.Unavailable, "the node is starting").WithRemedy(": try again")
	}
	type indexes struct {
		commit, applied kv.LogIndex
		ok              bool
	}
	found := make(chan indexes, 1)
	r.loops.of(p).do(func(n *node.Node, _ kv.Instant) {
		var x indexes
		x.commit, x.applied, x.ok = n.Indexes(p)
		found <- x
	})
	select {
	case x := <-found:
		if !x.ok {
			return 0, 0, kv.Errorf(kv.WrongPartition, "this node has no replica of partition %d", p)
		}
		return x.commit, x.applied, nil
	case <-r.ended:
		return 0, 0, kv.Errorf(kv.Unavailable, "the node has stopped: use another one")
	case <-ctx.Done():
		return 0, 0, kv.Errorf(kv.Timeout, "this node's replica of partition %d did not respond in time", p)
	}
}
