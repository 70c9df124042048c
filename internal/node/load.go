package node

import (
	"math"
	"slices"

	"github.com/kvd-db/kvd/partition"
)

// Gauge is the occupancy of one queue. For a per-group or per-partition queue, it describes the
// fullest one.
type Gauge struct {
	Name string
	Now  int64
	Max  int64 // limit, from Config or from the queue's constant
	Idle int64 // maximum occupancy when there are no requests and no faults
}

// unbounded is the Max of a gauge that is limited only by the number of partitions.
const unbounded = math.MaxInt64

// Load returns a gauge for every queue that can grow with load or with faults. The simulator
// continually checks them against their limits. Load visits all groups, so it is too expensive to
// call in every event-loop iteration.
func (n *Node) Load() []Gauge {
	return slices.Concat(
		n.timestamps.gauges(),
		n.core.replica.gauges(),
		n.reads.leader.gauges(),
		n.remote.outbound.gauges(),
		n.remote.inbound.gauges(),
		n.reads.follower.gauges(),
		n.maintenance.checks.gauges(),
		n.lifecycle.gauges(),
		n.loop.gauges(),
		n.loop.groupGauges(),
		n.loop.partitionGauges(),
	)
}

func (l *loop) gauges() []Gauge {
	return []Gauge{{"cached bytes of the log", l.groups.Cache().Bytes(), l.cfg.EntryCacheBytes, l.cfg.EntryCacheBytes}}
}

// timestampRequestsMax returns the maximum number of timestamp requests that one partition can have
// in flight: one for each admitted request, and as many again for abandoned requests that have no
// response yet.
func timestampRequestsMax(requestsMax int) int { return 2 * requestsMax }

// groupGauges returns the gauges of the replication queues, each for its fullest group.
func (l *loop) groupGauges() []Gauge {
	f := l.cfg.Flow.WithDefaults()
	// Raft checks a limit before it adds an entry, so it can overshoot by one entry.
	entry := int64(min(proposalBytesMax, l.cfg.Partition.WithDefaults().CommitBytesMax))
	// writes is the amount that one leader may have in flight. It is doubled below, because the
	// previous leader's writes may still be pending.
	writes := int64(f.UncommittedBytesMax+f.InflightBytesMax+f.MessageBytesMax) + entry
	g := []Gauge{
		{"bytes proposed and not committed", 0, int64(f.UncommittedBytesMax), 0},
		{"bytes of log writes in flight", 0, 2*writes + checkpointBytesMax, 0},
		{"bytes of log writes waiting for a snapshot", 0, 2 * writes, 0},
		{"deferred appends", 0, 0, 0},
		{"requests that wait for a leader", 0, int64(partition.Finishing.Limit(waitingMax)), 0},
		{"snapshots that wait to be installed", 0, 1, 0},
		{"bytes being applied", 0, int64(f.ApplyBytesMax) + entry, 0},
	}
	for _, x := range l.groups.Groups() {
		load, r := x.Load(), l.replicas[x.Partition()]
		// A single command may exceed the limit, but then it is the only one.
		if load.Uncommitted > 1 {
			g[0].most(load.UncommittedBytes)
		}
		if load.Writes > 1 {
			g[1].most(load.WriteBytes)
		}
		g[2].most(load.StalledBytes)
		g[3].Max = max(g[3].Max, int64(len(x.Descriptor().Replicas)))
		g[3].most(int64(load.Held))
		g[4].most(int64(r.waiting.len()))
		if r.inbound != nil {
			g[5].most(1)
		}
		if r.applying.batches > 1 {
			g[6].most(r.applying.bytes)
		}
	}
	return g
}

// partitionGauges returns the gauges of the partition leaders' queues, each for its fullest
// partition.
func (l *loop) partitionGauges() []Gauge {
	o := l.cfg.Partition.WithDefaults()
	g := []Gauge{
		{"pending requests of a partition", 0, int64(partition.Finishing.Limit(o.RequestsMax)), 0},
		{"bytes of commits that are not applied", 0, int64(o.CommitBytesMax), 0},
		// The IDs expire by cluster time, which may stall.
		{"IDs in the deduplication window of a partition", 0, int64(o.SeenIDsMax), int64(o.SeenIDsMax)},
		{"timestamp requests of a partition", 0, int64(timestampRequestsMax(o.RequestsMax)), 0},
	}
	for _, x := range l.groups.Groups() {
		if r := l.replicas[x.Partition()]; r.server != nil {
			load := r.server.Load()
			g[0].most(int64(load.Requests))
			g[1].most(int64(load.CommitBytes))
			g[2].most(int64(load.SeenIDs))
			g[3].most(int64(load.TimestampRequests))
		}
	}
	return g
}

func (g *Gauge) most(now int64) { g.Now = max(g.Now, now) }
