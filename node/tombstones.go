package node

import (
	"slices"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/wal"
)

// tombstones are the replicas of this node that were destroyed, or are just then. A replica never comes back under its id.
type tombstones struct {
	loop        *loop
	locator     *coreLocator
	applies     *applies
	creations   *creations
	leaderships *leaderships
	log         *logTruncation
	newest      map[kv.PartitionID]kv.ReplicaID // the newest destroyed id of each partition
	destroying  []*mvcc.ReplicaState
	unflushed   []tombstone // stay in the log until the engine has flushed its own
	flushing    []tombstone // the same, and the flush was asked for
}

// tombstone is a replica that was destroyed here.
type tombstone struct {
	partition kv.PartitionID
	replica   kv.ReplicaID
}

// destroy removes a replica for ever: first its tombstone goes to the log, then its data go.
func (t *tombstones) destroy(r *replica) {
	g := r.group
	t.leaderships.retire(r, nil)
	t.creations.keepLog(g.Partition(), g.View())
	t.begin(stubState(g.Partition(), g.Replica()), g.LastCut() > r.applied.flushed)
}

// begin destroys a replica that does not run. If it may have applied a cut that is not flushed, that is made durable first: once the
// tombstone is in the log the cut is never applied again, and a crash would take the other half along (rule X6).
func (t *tombstones) begin(s *mvcc.ReplicaState, flush bool) {
	t.add(s.Descriptor.Partition, s.Replica)
	delete(t.creations.logOnly.groups, s.Descriptor.Partition)
	t.destroying = append(t.destroying, s)
	if flush {
		t.applies.add(&Apply{kind: applyFlush, state: s})
		return
	}
	t.write(s)
}

// destroys reports whether the tombstone of a replica of the partition is on its way to the log.
func (t *tombstones) isDestroying(p kv.PartitionID) bool {
	return slices.ContainsFunc(t.destroying, func(s *mvcc.ReplicaState) bool { return s.Descriptor.Partition == p })
}

// add notes that a replica is destroyed.
func (t *tombstones) add(p kv.PartitionID, id kv.ReplicaID) { t.newest[p] = max(t.newest[p], id) }

// of is the newest replica of a partition that was destroyed here, 0 if there was none.
func (t *tombstones) of(p kv.PartitionID) kv.ReplicaID { return t.newest[p] }

// write writes the tombstone of a replica; its data go once that is durable.
func (t *tombstones) write(s *mvcc.ReplicaState) {
	p := s.Descriptor.Partition
	t.loop.out.Appends = append(t.loop.out.Appends, replication.MarkAppend(p, wal.Mark{Kind: wal.MarkTombstone, Replica: s.Replica}, nil))
}

// stored goes on when the tombstone is durable.
func (t *tombstones) stored(a *replication.Append, pos []wal.Position) {
	v := wal.NewView(a.Partition(), nil)
	v.Stored(&a.Log, pos)
	t.creations.keepLog(a.Partition(), v)
	i := slices.IndexFunc(t.destroying, func(s *mvcc.ReplicaState) bool {
		return s.Descriptor.Partition == a.Partition() && s.Replica == a.Log.Mark.Replica
	})
	if i < 0 {
		return
	}
	t.applies.add(&Apply{kind: applyDestroy, state: t.destroying[i]})
	t.destroying = slices.Delete(t.destroying, i, i+1)
}

// destroyed has a tombstone stay in the log until the engine has flushed its own.
func (t *tombstones) destroyed(a *Apply) {
	t.unflushed = append(t.unflushed, tombstone{a.Partition(), a.state.Replica})
	t.log.flushEngine()
	t.loop.send(t.locator.leader(), Message{OrderDone: &core.OrderDone{Partition: a.state.Descriptor.Partition, Replica: a.state.Replica, Dropped: true}})
}

// forget lets the log drop the tombstones that the engine now keeps durably.
func (t *tombstones) forget(flushed []Flushed) {
	for _, g := range t.flushing {
		v := t.creations.logOf(g.partition)
		switch {
		case t.loop.replicas[g.partition] != nil || v == nil || v.ReplicaID() != 0 || v.Tombstone() != g.replica:
			// A newer replica has come; should it go as well, that has a tombstone of its own.
		case t.creations.making(g.partition) || slices.ContainsFunc(flushed, func(f Flushed) bool { return f.Partition == g.partition }):
			t.unflushed = append(t.unflushed, g) // or that was a flush from before the end of the replica
		case v.OldestSegment() != wal.SegmentNone:
			t.loop.out.Appends = append(t.loop.out.Appends, replication.MarkAppend(g.partition, wal.Mark{Kind: wal.MarkForget}, nil))
		}
	}
	t.flushing = nil
	if len(t.unflushed) > 0 {
		t.log.flushEngine()
	}
}

// wait reports whether the log keeps tombstones until the engine is flushed.
func (t *tombstones) wait() bool { return len(t.unflushed) > 0 }

// engineFlushes notes that the engine begins to flush what it has by now.
func (t *tombstones) engineFlushes() {
	t.flushing, t.unflushed = append(t.flushing, t.unflushed...), nil
}
