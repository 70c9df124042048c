package replication

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A leadership transfer blocks a partition's writes until the successor is elected (L37), so the
// successor must already have nearly the whole log. Raft aborts a transfer after an election
// timeout, and the old leader then needs a new term (L38).

// checkSuccessor returns an error that explains why replica to could not take over promptly after a
// transfer, or nil if it could.
func (t *transfer) checkSuccessor(to kv.ReplicaID) *kv.Error {
	g := t.group
	node := g.nodeOf(to)
	if g.status.role != Leader {
		return kv.Errorf(kv.NotLeader,
			"this node is not the leader of partition %d, so it cannot transfer the leadership", g.id)
	}
	if to == g.replica || !slices.Contains(g.conf.Voters, uint64(to)) || node == 0 {
		return kv.Errorf(kv.Invalid, "partition %d has no voter on node %d that can become its leader", g.id, node)
	}
	if !g.set.Supported(node, g.id) {
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d now because it is not responding; choose another node, or see kvcli status",
			node, g.id)
	}
	if t.restarted(to) {
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d yet because it has only just started", node, g.id).
			WithRemedy("; try again in a second")
	}
	if g.healthOf(to).report.Stopping {
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d because it is shutting down; choose another node",
			node, g.id)
	}
	if h := g.healthOf(to).report; h.Blocked || g.set.stalled(&h.Disk, &g.set.health.disk) {
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d now because its disk is full or stalled; "+
				"repair it or choose another node",
			node, g.id)
	}
	if g.set.reach.score.outranks(g.healthOf(to).report.Reach) {
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d now because it does not reach some nodes that the leader reaches; "+
				"repair its network or choose another node",
			node, g.id)
	}
	if g.tooLossy(to) {
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d now because its links lose packets; "+
				"repair its network or choose another node",
			node, g.id)
	}
	var f FollowerLog
	g.FollowerLogs(func(x FollowerLog) {
		if x.Replica == to {
			f = x
		}
	})
	const remedy = "wait until it has caught up (kvcli partitions shows its progress) or choose another node"
	v := g.log.view
	lacks := v.BytesAfter(f.Match)
	switch {
	case f.SnapshotPending || f.Match+1 < v.FirstIndex():
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d yet because it needs a replica snapshot first; %s",
			node, g.id, remedy)
	case lacks > int64(g.set.flow.InflightBytesMax): // the successor lacks more than may be in flight at once
		return kv.Errorf(kv.Unavailable,
			"node %d cannot lead partition %d yet because it is missing %d MiB of the log; %s",
			node, g.id, lacks>>20, remedy)
	}
	return nil
}

// restarted reports whether a replica would ignore a transfer because its node has just restarted.
func (t *transfer) restarted(id kv.ReplicaID) bool {
	g := t.group
	return g.set.support.restarted(g.set.env.Now(), g.nodeOf(id))
}

// bestSuccessor returns the supporting voter with the fewest drawbacks, and among those the one
// with the longest log. It returns 0 if no voter supports this node.
func (t *transfer) bestSuccessor() (best kv.ReplicaID) {
	g := t.group
	var longest kv.LogIndex
	var least int
	g.FollowerLogs(func(f FollowerLog) {
		if !slices.Contains(g.conf.Voters, uint64(f.Replica)) || !g.set.Supported(g.nodeOf(f.Replica), g.id) {
			return
		}
		if d := t.drawbacks(f.Replica); best == 0 || d < least || d == least && f.Match > longest {
			best = f.Replica
			least = d
			longest = f.Match
		}
	})
	return best
}

// promptSuccessor returns the best successor if it could take over and serve at once, or else 0.
func (t *transfer) promptSuccessor() kv.ReplicaID {
	if to := t.bestSuccessor(); to != 0 && t.checkSuccessor(to) == nil && !t.group.healthOf(to).report.Lagging {
		return to
	}
	return 0
}

// drawbacks scores a voter as a successor; lower is better. Each drawback in the list outweighs all
// later ones combined.
func (t *transfer) drawbacks(id kv.ReplicaID) (n int) {
	h := t.group.healthOf(id)
	drawbacks := [...]bool{
		h.report.Stopping,
		t.restarted(id),
		t.checkSuccessor(id) != nil,
		h.report.Lagging,
		h.advantage == noAdvantage,
		h.report.Resting,
		t.distant(id),
	}
	for _, has := range drawbacks {
		n <<= 1
		if has {
			n++
		}
	}
	return n
}

// distant reports whether another voter is nearer to this node than a voter is, by as much as lies
// between regions. The leadership then stays in the region to which placement has brought it (Z16).
func (t *transfer) distant(id kv.ReplicaID) bool {
	const regionGap = 10 * time.Millisecond
	g := t.group
	trip, _ := g.set.RoundTrip(g.nodeOf(id))
	return slices.ContainsFunc(g.conf.Voters, func(other uint64) bool {
		nearer, known := g.set.RoundTrip(g.nodeOf(kv.ReplicaID(other)))
		return known && kv.ReplicaID(other) != g.replica && nearer+regionGap < trip
	})
}
