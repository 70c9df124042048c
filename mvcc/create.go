package mvcc

import (
	"bytes"
	"context"
	"sync/atomic"

	"github.com/kvd-db/kvd/kv"
)

// An ingestion is durable at once, so it overtakes the batches in the memtables. That is harmless
// unless one of them has changed which replica owns which keys: after a crash, the former owner
// would overlap the new one (rule S22).

// ownership counts the batches that have created or deleted a replica, or changed its span.
type ownership struct {
	committed atomic.Uint64
	flushed   atomic.Uint64 // at most the number of those that are durable
}

// changesOwnership reports whether changes that are about to be committed count in ownership.
func (e *Engine) changesOwnership(changes replicaChanges) bool {
	for p, to := range changes { // iteration order does not matter
		old, ok := e.Replica(p)
		if !ok || to.Descriptor == nil || to.Replica != old.Replica {
			return true
		}
		a, b := old.Descriptor.Span, to.Descriptor.Span
		if !bytes.Equal(a.Start, b.Start) || !bytes.Equal(a.End, b.End) {
			return true
		}
	}
	return false
}

// flushOwnership flushes the store unless all changes of ownership are durable.
func (e *Engine) flushOwnership() error {
	if e.ownership.flushed.Load() == e.ownership.committed.Load() && e.health.flushError() == nil {
		return nil
	}
	return e.Flush()
}

// flushBeforeIngest flushes the store if the memtables may have keys of partition p, because Pebble
// would flush them while blocking all commits. A replica that has applied nothing has no such keys.
// It also completes a flush that is running, because the ingestion would cancel that one, and a series of
// snapshots could then keep it from ever finishing.
func (e *Engine) flushBeforeIngest(p kv.PartitionID) error {
	if !e.opts.Deterministic && e.pebbleMetrics.newest(e).Flush.NumInProgress > 0 {
		return e.Flush()
	}
	// An unreadable state is no obstacle, because the snapshot replaces it.
	if s, ok, err := e.ReplicaState(p); err == nil && ok && s.Applied == 0 {
		return e.flushOwnership()
	}
	return e.Flush()
}

// CreateReplica durably writes the state of a new replica, usually without flushing the store. It
// must not run concurrently with other changes of the replicas' spans. If it returns DiskFull, the
// store is unchanged and the call may be retried.
func (e *Engine) CreateReplica(s *ReplicaState) error {
	if err := e.flushOwnership(); err != nil {
		return err
	}
	t := tables{e: e, id: e.receivers.Add(1)}
	defer t.remove()
	if err := t.finish(s); err != nil {
		return err
	}
	ingest := func() error { return wrapError("creating a replica", e.db.Ingest(context.Background(), t.paths)) }
	return e.changeReplicas(replicaChanges{s.Descriptor.Partition: retainedOf(s)}, func() error {
		return e.versionCache.numbered(ingest, func(uint64) {}) // no cached key changes
	})
}
