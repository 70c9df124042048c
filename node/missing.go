package node

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// missing is a replica that a leader counts on and that is not here.
type missing struct {
	replica kv.ReplicaID
	since   kv.Instant
	last    kv.Instant // when the leader spoke to it last
}

const (
	// missingAfter is how long a node waits for the order to make a replica that a leader speaks to already: orders
	// are repeated twice a second, but the core may be out of reach for a while.
	missingAfter = kv.Instant(20 * time.Second)
	// missingPause begins the wait anew: the node itself may have stood still.
	missingPause = kv.Instant(2 * time.Second)
)

// lookForMissing finds out that a whole replica is gone from this node: its disks are an older image of themselves, from
// before the replica was made. The leader goes on speaking to it. The commit index of its heartbeats is never above what
// the receiver has acknowledged: one above 0 proves it; a leader that is newer than the loss says 0, and then time
// does. The replica is replaced like a damaged one (rule 56).
func (d *damage) lookForMissing(f *replication.Frame) {
	p, id := f.Partition, kv.ReplicaID(f.Message.GetTo())
	if r := d.loop.replicas[p]; r != nil && r.group.Replica() >= id {
		return
	}
	if f.Message.GetType() != raftpb.MsgHeartbeat || id <= d.tombstones.of(p) || d.awaited(p) {
		return
	}
	x := d.missing[p]
	if x.replica != id || d.loop.now-x.last > missingPause {
		x = missing{replica: id, since: d.loop.now}
	}
	x.last = d.loop.now
	d.missing[p] = x
	if (f.Message.GetCommit() == 0 || d.creations.logOnly.of(p) == id) && d.loop.now-x.since < missingAfter {
		return
	}
	if r := d.loop.replicas[p]; r != nil {
		d.stop(r.group, kv.Errorf(kv.Corruption, "replica %d has been here in place of this one: the disks of this node are an older image of themselves", id))
		return
	}
	delete(d.missing, p)
	d.add(stubState(p, id),
		kv.Errorf(kv.Corruption, "its leader counts on this replica, and nothing of it is here: the disks of this node are an older image of themselves"))
}

// replicaMade notes that the replica is here.
func (d *damage) replicaMade(p kv.PartitionID) { delete(d.missing, p) }

// awaited reports whether a replica of the partition is being made, or waits to be replaced.
func (d *damage) awaited(p kv.PartitionID) bool {
	return d.creations.begun(p) || d.of(p) != nil
}
