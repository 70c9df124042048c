package node

import (
	"slices"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// tombstones destroys replicas and remembers the destroyed ones. A replica never returns under the
// same ID.
type tombstones struct {
	loop        *loop
	locator     *coreLocator
	applies     *applies
	creations   *creations
	leaderships *leaderships
	log         *logTruncation
	newest      map[kv.PartitionID]kv.ReplicaID // highest destroyed replica ID of each partition
	destroying  []*mvcc.ReplicaState
	unflushed   []tombstone // log tombstones, kept until the engine has flushed its own
	flushing    []tombstone // like unflushed, but the flush has been requested
}

// tombstone identifies a replica that was destroyed on this node.
type tombstone struct {
	partition kv.PartitionID
	replica   kv.ReplicaID
}

// destroy permanently removes a running replica. It first writes a tombstone to the log and then
// deletes the data.
func (t *tombstones) destroy(r *replica) {
	g := r.group
	t.leaderships.retire(r, nil)
	t.creations.keepLog(g.Partition(), g.View())
	t.begin(stubState(g.Partition(), g.Replica()), g.LastSplitIndex() > r.applied.flushed)
}

// begin destroys a replica that is not running. Set flush if the replica may have applied a split
// that is not flushed yet; the engine is then flushed first. Once the tombstone is in the log, the
// split is never reapplied, so a crash would otherwise lose the other half as well (rule X6).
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

// isDestroying reports whether a replica of the partition is waiting for its tombstone to be
// written to the log.
func (t *tombstones) isDestroying(p kv.PartitionID) bool {
	return slices.ContainsFunc(t.destroying, func(s *mvcc.ReplicaState) bool { return s.Descriptor.Partition == p })
}

// add records that a replica is destroyed.
func (t *tombstones) add(p kv.PartitionID, id kv.ReplicaID) { t.newest[p] = max(t.newest[p], id) }

// of returns the highest ID of partition p's replicas destroyed on this node, or 0 if there is
// none.
func (t *tombstones) of(p kv.PartitionID) kv.ReplicaID { return t.newest[p] }

// write writes a replica's tombstone to the log. The data is deleted once the tombstone is durable.
func (t *tombstones) write(s *mvcc.ReplicaState) {
	p := s.Descriptor.Partition
	record := replication.MarkAppend(p, wal.Mark{Kind: wal.MarkTombstone, Replica: s.Replica}, nil)
	t.loop.out.Appends = append(t.loop.out.Appends, record)
}

// stored starts the deletion of a replica's data now that its tombstone is durable.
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

// destroyed handles the completed deletion of a replica and reports it to the core. The tombstone
// stays in the log until the engine has flushed its own tombstone.
func (t *tombstones) destroyed(a *Apply) {
	t.unflushed = append(t.unflushed, tombstone{a.Partition(), a.state.Replica})
	t.log.flushEngine()
	t.loop.send(t.locator.leader(), Message{OrderDone: &core.OrderDone{
		Partition: a.state.Descriptor.Partition,
		Replica:   a.state.Replica,
		Dropped:   true,
	}})
}

// forget lets the log drop the tombstones that are now durable in the engine.
func (t *tombstones) forget(flushed []Flushed) {
	for _, g := range t.flushing {
		v := t.creations.logOf(g.partition)
		switch {
		case t.loop.replicas[g.partition] != nil || v == nil || v.ReplicaID() != 0 || v.Tombstone() != g.replica:
			// A newer replica exists. If it is destroyed too, it gets its own tombstone.
		case t.creations.isCreating(g.partition) ||
			slices.ContainsFunc(flushed, func(f Flushed) bool { return f.Partition == g.partition }):
			// A new replica is being created, or the flush predates the deletion. Wait for the next
			// flush.
			t.unflushed = append(t.unflushed, g)
		case v.OldestSegment() != wal.SegmentNone:
			record := replication.MarkAppend(g.partition, wal.Mark{Kind: wal.MarkForget}, nil)
			t.loop.out.Appends = append(t.loop.out.Appends, record)
		}
	}
	t.flushing = nil
	if len(t.unflushed) > 0 {
		t.log.flushEngine()
	}
}

// needFlush reports whether any tombstones in the log are waiting for an engine flush to be
// requested.
func (t *tombstones) needFlush() bool { return len(t.unflushed) > 0 }

// flushStarted records that an engine flush is starting, which covers all deletions so far.
func (t *tombstones) flushStarted() {
	t.flushing = append(t.flushing, t.unflushed...)
	t.unflushed = nil
}
