package replication

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/kvd-db/kvd/kv"
)

// A transfer of leadership stops the writes of a partition until the successor leads (L37). So it must have nearly all of the log:
// raft gives a transfer up after an election timeout, and then the old leader needs a new term (L38).

// mayLead says why a replica could not lead soon after a transfer; nil: it could.
func (g *Group) mayLead(to kv.ReplicaID) *kv.Error {
	node := g.nodeOf(to)
	if g.last.role != Leader {
		return kv.Errorf(kv.NotLeader, "partition %d is not led here", g.id)
	}
	if to == g.replica || !slices.Contains(g.conf.Voters, uint64(to)) || node == 0 {
		return kv.Errorf(kv.Invalid, "partition %d has no voter on node %d that could lead it", g.id, node)
	}
	if !g.set.Supported(node, g.id) {
		return kv.Errorf(kv.Unavailable, "node %d cannot lead partition %d now, since it does not answer: start it, or name another node", node, g.id)
	}
	if g.restarted(to) {
		return kv.Errorf(kv.Unavailable, "node %d cannot lead partition %d yet, since it has only just started: try again in a second", node, g.id)
	}
	var f FollowerLog
	g.FollowerLogs(func(x FollowerLog) {
		if x.Replica == to {
			f = x
		}
	})
	const remedy = "wait until it has caught up (kvcli partitions shows how far it is), or name another node"
	v := g.log.view
	lacks := v.BytesAfter(f.Match)
	switch {
	case f.Copying || f.Match+1 < v.FirstIndex():
		return kv.Errorf(kv.Unavailable, "node %d cannot lead partition %d yet, since it needs a copy of it first: %s", node, g.id, remedy)
	case lacks > int64(g.set.flow.InflightBytesMax): // more than can be on its way at once
		return kv.Errorf(kv.Unavailable, "node %d cannot lead partition %d yet, since it lacks %d MiB of its log: %s", node, g.id, lacks>>20, remedy)
	}
	return nil
}

// restarted reports whether a replica would ignore a transfer, since its node has only just started again.
func (g *Group) restarted(id kv.ReplicaID) bool {
	return g.set.support.restarted(g.set.env.Now(), g.nodeOf(id))
}

// bestSuccessor is the supporting voter that has most of the log, of those that may campaign if there are any; 0 if none supports.
func (g *Group) bestSuccessor() (best kv.ReplicaID) {
	var most uint64
	g.rn.WithProgress(func(n uint64, t raft.ProgressType, pr tracker.Progress) {
		id := kv.ReplicaID(n)
		if id == g.replica || t != raft.ProgressTypePeer || !slices.Contains(g.conf.Voters, n) || !g.set.Supported(g.nodeOf(id), g.id) {
			return
		}
		better := pr.Match > most
		if g.restarted(id) != g.restarted(best) {
			better = g.restarted(best)
		}
		if best == 0 || better {
			best, most = id, pr.Match
		}
	})
	return best
}
