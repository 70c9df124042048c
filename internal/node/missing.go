package node

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// missing is a replica that a leader sends messages to but that does not exist on this node.
type missing struct {
	replica kv.ReplicaID
	since   kv.Instant
	last    kv.Instant // when the leader's last heartbeat arrived
}

const (
	// missingAfter is how long a node waits for the order to create a replica that a leader is
	// already sending messages to. Orders are repeated twice per second. The time counts only while
	// the core's leader is reachable (L116).
	missingAfter = kv.Instant(20 * time.Second)
	// missingPause is the gap between a leader's heartbeats that restarts the missingAfter timer,
	// because this node itself may have been paused.
	missingPause = kv.Instant(2 * time.Second)
)

// lookForMissing detects that a whole replica has disappeared from this node, which happens if the
// disks were restored from an image that predates the replica. The leader keeps sending heartbeats
// to it. A heartbeat's commit index never exceeds the index that its recipient acknowledged, so a
// commit index above 0 proves the loss. A leader elected after the loss sends 0; the replica is
// then considered lost after missingAfter. It is replaced like a damaged replica (rule 56).
func (d *damage) lookForMissing(f *replication.Frame) {
	p, id := f.Partition, kv.ReplicaID(f.Message.GetTo())
	if r := d.loop.replicas[p]; r != nil && r.group.Replica() >= id {
		return
	}
	if f.Message.GetType() != raftpb.MsgHeartbeat || id <= d.tombstones.of(p) || d.awaited(p) {
		return
	}
	x := d.missing[p]
	if x.replica != id || d.loop.now-x.last > missingPause || !d.locator.reachable() {
		x = missing{replica: id, since: d.loop.now}
	}
	x.last = d.loop.now
	d.missing[p] = x
	// A log-only replica gets the full time as well. It may have acknowledged entries, but it
	// resumes when its parent reapplies the split (rule X6).
	if (f.Message.GetCommit() == 0 || d.creations.logOnly.of(p) == id) && d.loop.now-x.since < missingAfter {
		return
	}
	if r := d.loop.replicas[p]; r != nil {
		d.stop(r.group, kv.Errorf(kv.Corruption,
			"the leader expects replica %d on this node, but the node has only an earlier replica: "+
				"the node's disks were restored from an older image",
			id))
		return
	}
	delete(d.missing, p)
	d.add(stubState(p, id),
		kv.Errorf(kv.Corruption,
			"the leader expects this replica, but this node has no trace of it: "+
				"the node's disks were restored from an older image"))
}

// notMissing records that the replica of partition p is not missing.
func (d *damage) notMissing(p kv.PartitionID) { delete(d.missing, p) }

// awaited reports whether a replica of the partition is being created or is waiting to be replaced.
func (d *damage) awaited(p kv.PartitionID) bool {
	return d.creations.isStarting(p) || d.of(p) != nil
}
