package host

import (
	"context"
	"fmt"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// garbageBytesHealthy is the uncollected garbage that is never reported. A node collects it in seconds.
const garbageBytesHealthy = 1 << 30

// watchBacklogs tells the loops how far the engine is behind (rule S21), and gathers their backlogs for
// the metrics and the health checks, until ctx is done.
func (h *Host) watchBacklogs(ctx context.Context, r *running) {
	for cadence.Wait(ctx, checkEvery) {
		pressure, found := r.engine.Pressure(), make(chan node.Backlogs, len(r.loops))
		r.loops.every(func(n *node.Node, now kv.Instant) {
			n.EnginePressure(now, pressure)
			found <- n.Backlogs()
		})
		var sum node.Backlogs
		for range r.loops {
			select {
			case b := <-found:
				sum.StoredBytes += b.StoredBytes
				sum.GarbageBytes += b.GarbageBytes
				sum.DelayedWrites += b.DelayedWrites
				sum.Pressure = max(sum.Pressure, b.Pressure)
				sum.Problems = append(sum.Problems, b.Problems...)
			case <-ctx.Done():
				return
			}
		}
		if pressure > 0 {
			sum.Problems = append(sum.Problems, kv.Problem{Sort: kv.ProblemBacklogs, Text: fmt.Sprintf(
				"its compactions are behind, and the writes that need it are slowed down (level %d of %d); add nodes, CPUs or faster disks",
				pressure, mvcc.PressureMax)})
		}
		if sum.GarbageBytes > max(garbageBytesHealthy, sum.StoredBytes/2) {
			sum.Problems = append(sum.Problems, kv.Problem{Sort: kv.ProblemBacklogs, Text: fmt.Sprintf(
				"it has yet to collect %d MiB of old versions; if that does not shrink, add nodes, CPUs or faster disks",
				sum.GarbageBytes>>20)})
		}
		r.backlogs.Store(&sum)
	}
}

// lastBacklogs returns what watchBacklogs has gathered.
func (r *running) lastBacklogs() node.Backlogs {
	if b := r.backlogs.Load(); b != nil {
		return *b
	}
	return node.Backlogs{}
}
