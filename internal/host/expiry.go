package host

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// LeasesEnded makes the leaders of a started host delete the keys of leases. They keep the slice.
func (h *Host) LeasesEnded(ended []kv.LeaseID) {
	h.running.Load().loops.every(func(n *node.Node, now kv.Instant) { n.LeasesEnded(now, ended) })
}

// Sweep waits until the only node of a cluster has deleted the keys that it knows to have expired, or
// until ctx is done.
func (h *Host) Sweep(ctx context.Context) {
	r := h.running.Load()
	for p := range kv.PartitionID(len(r.loops)) { // one partition of each loop
		for !askLoop(ctx, r, p, (*node.Node).Sweep) && sleep(ctx, time.Millisecond) {
		}
	}
}
