package mvcc

import (
	"bytes"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// Batch collects the writes of one or more applied entries, from one or more replicas, and makes
// them visible atomically. The caller must call Commit or Discard.
type Batch struct {
	e *Engine
	b *pebble.Batch
	// written holds the newest version of each key in this batch. It is used only to check that
	// versions are written in timestamp order (rule B4).
	written map[string]Version
	locks   pendingRows
	records pendingRows
	rows    pendingRows // changes to unversioned rows; puts are deferred until Commit
	// outcomes holds the transactions committed in this batch. It is used only to check that a
	// transaction is applied once (rule C7).
	outcomes map[kv.TxID]kv.Timestamp
	// holders maps each key to the last transaction that locked it exclusively in this batch. It is
	// used only by checkExclusive.
	holders map[string]kv.TxID
	// resolved holds the engine keys of the versions that lock resolution wrote in this batch.
	resolved map[string]bool
	deletes  int // number of point deletions that count toward unflushedDeletesMax
	grown    grown
	tally    Tally // versions written since the last call of TakeTally
	sampler  *Sampler
	expiring *[]Expiring // see NoteExpiring
	key      []byte      // buffer for the keys of the lifetime index
	changes  changeListWriter
	// late is set if the batch may write versions below existing versions of the same keys.
	late bool
	// basis, if not nil, is the view from which a job outside the applier chose the writes. Commit
	// returns errReplaced if any replica was replaced or deleted since that view was opened.
	basis    *Reader
	replicas replicaChanges
	// pause, if not nil, is called between the steps of a large batch. paused is the value of Len
	// at the last call.
	pause  func()
	paused int
}

// batchRetention lets Pebble reuse batch buffers up to this size. With large values, most batches
// exceed Pebble's default limit.
var batchRetention = pebble.WithMaxRetainedSizeBytes(8 << 20)

// NewBatch returns an empty batch.
func (e *Engine) NewBatch() *Batch { return e.newBatch(e.db.NewBatch(batchRetention)) }

// NewBatchOf returns an empty batch with capacity for the given total size of keys and values. This
// avoids growing the buffer, which could copy tens of MiB in one step (see kv.AppendInSteps).
func (e *Engine) NewBatchOf(bytes int) *Batch {
	const around = 8 // add one eighth for encoding overhead
	return e.newBatch(e.db.NewBatchWithSize(bytes+bytes/around, batchRetention))
}

func (e *Engine) newBatch(p *pebble.Batch) *Batch {
	b := &Batch{e: e, b: p}
	if invariant.Expensive {
		b.written = make(map[string]Version)
		b.outcomes = make(map[kv.TxID]kv.Timestamp)
		b.holders = make(map[string]kv.TxID)
	}
	return b
}

// Len returns the size of the batch in bytes. It may overestimate slightly.
func (b *Batch) Len() int { return b.b.Len() + b.locks.bytes + b.records.bytes + b.rows.bytes }

// Empty reports whether nothing was written to the batch.
func (b *Batch) Empty() bool {
	return b.b.Count() == 0 && len(b.locks.put)+len(b.records.put)+len(b.rows.put) == 0
}

// TakeTally returns the versions that were written to the batch since the last call.
func (b *Batch) TakeTally() (t Tally) {
	t = b.tally
	b.tally = Tally{}
	return t
}

// SampleWith offers the versions that are written from now on to s, which may be nil.
func (b *Batch) SampleWith(s *Sampler) { b.sampler = s }

// Late declares that the batch may write versions that are older than existing versions of the same
// keys. The version cache then does not assume that the batch's versions are the newest.
func (b *Batch) Late() { b.late = true }

// SetPause makes the batch call pause after every pauseBytes of writes, and while Commit waits for
// flushes. pause may commit other batches, as long as they write to different partitions. Other
// partitions thus keep applying entries while one applies a large entry (rule S16).
func (b *Batch) SetPause(pause func()) { b.pause = pause }

const pauseBytes = 256 << 10

// step calls the pause function if the batch has grown by pauseBytes since the last call. It
// precedes every write that may be large or one of many.
func (b *Batch) step() {
	if b.pause != nil && b.Len()-b.paused >= pauseBytes {
		b.paused = b.Len()
		b.pause()
	}
}

// Put writes a version of k. id is the ID of the writing transaction, or zero if there is none.
func (b *Batch) Put(k kv.Key, ts kv.Timestamp, id kv.TxID, value []byte) error {
	return b.Write(k, Version{Timestamp: ts, ID: id, Value: value})
}

// Delete writes a tombstone, which makes k absent as of ts.
func (b *Batch) Delete(k kv.Key, ts kv.Timestamp, id kv.TxID) error {
	return b.Write(k, Version{Timestamp: ts, ID: id, Tombstone: true})
}

// PutResolved writes a prepared transaction's value or tombstone at its commit timestamp. The key
// may already have newer versions.
//
// If a version exists at that timestamp, it is left unchanged. A delayed duplicate of a prepare can lock the
// key again after it was resolved (rule H9), and an increment evaluated at that point would have a
// different result.
//
// v must be above the partition's GC threshold. Below the threshold, the version that overwrote
// this one may already have been collected (rule J2).
func (b *Batch) PutResolved(k kv.Key, v Version) error {
	if err := checkVersion(k, &v); err != nil {
		return err
	}
	if invariant.Expensive {
		if err := b.checkResolved(k, Version{Timestamp: v.Timestamp, ID: v.ID}); err != nil {
			return err
		}
	}
	if there, err := b.resolvedBefore(k, v.Timestamp); err != nil || there {
		return err
	}
	return b.setVersion(k, &v)
}

// PutFirst is like PutResolved, but the caller guarantees that no version exists at v's timestamp. It
// skips the lookup, which costs more than the write.
func (b *Batch) PutFirst(k kv.Key, v Version) error {
	if invariant.Expensive {
		there, err := b.hasVersion(appendDataKey(nil, k, v.Timestamp), k)
		if err != nil {
			return err
		}
		invariant.Check(!there, "key %x already has a version at %v, but PutFirst requires that it has none", k, v.Timestamp)
		return b.PutResolved(k, v)
	}
	if err := checkVersion(k, &v); err != nil {
		return err
	}
	b.markResolved(appendDataKey(nil, k, v.Timestamp))
	return b.setVersion(k, &v)
}

// resolvedBefore reports whether k already has a version at ts, and marks that version as resolved
// in this batch.
func (b *Batch) resolvedBefore(k kv.Key, ts kv.Timestamp) (bool, error) {
	ek := appendDataKey(nil, k, ts)
	there, err := b.hasVersion(ek, k)
	if err == nil {
		b.markResolved(ek)
	}
	return there, err
}

// markResolved records that this batch resolves the version with engine key ek.
func (b *Batch) markResolved(ek []byte) {
	if b.resolved == nil {
		b.resolved = map[string]bool{}
	}
	b.resolved[string(ek)] = true
}

// hasVersion reports whether a version with engine key ek exists in this batch or in the store.
func (b *Batch) hasVersion(ek []byte, k kv.Key) (bool, error) {
	if b.resolved[string(ek)] {
		return true, nil
	}
	if b.locks.dropped(k) {
		return false, nil
	}
	_, closer, err := b.e.db.Get(ek)
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, wrapError("looking up a version", err)
	}
	_ = closer.Close() // Close only releases memory
	return true, nil
}

// Write writes a version of k, which must be its newest. It may store the newest version again with
// another lifetime.
func (b *Batch) Write(k kv.Key, v Version) error {
	if err := checkVersion(k, &v); err != nil {
		return err
	}
	if invariant.Expensive && !b.late {
		if err := b.checkOrder(k, Version{Timestamp: v.Timestamp, ID: v.ID}); err != nil {
			return err
		}
	}
	return b.setVersion(k, &v)
}

// checkVersion validates the key length, value length and timestamp of a version. It removes the value
// of a tombstone.
func checkVersion(k kv.Key, v *Version) error {
	if v.Tombstone {
		v.Value = nil
	}
	if err := checkLengths(k, v.Value); err != nil {
		return err
	}
	if ts := v.Timestamp; ts == 0 || ts == MaxTimestamp {
		return kv.Errorf(kv.Invalid,
			"cannot write key %x at the reserved timestamp %d; use a timestamp from the oracle", k, uint64(ts))
	}
	return nil
}

func checkLengths(k kv.Key, value []byte) error {
	if len(value) > valueBytesMax {
		return kv.LimitError("the length of a value in bytes",
			kv.ValueBytesMax, int64(len(value)), "split the value across several keys")
	}
	if len(k) > fullKeyBytesMax {
		return kv.LimitError("the length of a full key in bytes", fullKeyBytesMax, int64(len(k)), "use a shorter key")
	}
	return nil
}

func (b *Batch) setVersion(k kv.Key, v *Version) error {
	b.step()
	ts := v.Timestamp
	op := b.b.SetDeferred(1+len(k)+1+versionSuffixBytes, storedLen(v))
	appendDataKey(op.Key[:0], k, ts)
	if b.pause != nil {
		// Page faults on newly allocated memory take much longer than the copy, so touch the pages
		// in steps first.
		for i := pauseBytes; i < len(op.Value); i += pauseBytes {
			clear(op.Value[i-pauseBytes : i])
			b.pause()
		}
	}
	putStored(op.Value, v)
	stored := op.Value
	size := int64(len(k) + len(stored))
	b.tally = b.tally.Plus(Tally{1, size})
	if !v.Tombstone {
		b.sampler.add(k, ts, size)
	}
	b.grown.write(stored)
	switch err := op.Finish(); {
	case err != nil:
		return wrapError("writing a version", err)
	case !v.Life.IsZero():
		return b.indexLifetime(k, v)
	case b.e.indexes(k):
		return b.index(k, ts, stored)
	}
	return nil
}

// SetReplicaState writes the complete state of a replica.
func (b *Batch) SetReplicaState(p kv.PartitionID, s *ReplicaState) error {
	if s.Descriptor.Partition != p {
		return kv.Errorf(kv.Internal,
			"the replica state for partition %d has the descriptor of partition %d; report this as a bug",
			p, s.Descriptor.Partition)
	}
	b.changeReplica(p, retainedOf(s))
	if err := b.set(appendStateKey(nil, p, stateRecord), appendStateRecord(nil, s)); err != nil {
		return err
	}
	if err := b.SetCounters(p, s.Counters); err != nil {
		return err
	}
	return b.SetApplied(p, s.Applied, s.AppliedTerm)
}

// SetApplied writes the applied index and term of partition p's replica. It must be in the same
// batch as the applied data. It is called on every apply, so it writes only this small part of the
// replica state.
func (b *Batch) SetApplied(p kv.PartitionID, index kv.LogIndex, term kv.Term) error {
	op := b.b.SetDeferred(stateKeyBytes, appliedBytes)
	appendStateKey(op.Key[:0], p, stateApplied)
	appendApplied(op.Value[:0], index, term)
	return wrapError("writing an applied index", op.Finish())
}

// SetCounters writes the size estimates of a partition.
func (b *Batch) SetCounters(p kv.PartitionID, c Counters) error {
	b.e.keys.set(p, c)
	op := b.b.SetDeferred(stateKeyBytes, countersBytes)
	appendStateKey(op.Key[:0], p, stateCounters)
	appendCounters(op.Value[:0], c)
	return wrapError("writing counters", op.Finish())
}

// DeleteReplica deletes the state of partition p's replica and all data, locks, records and rows in
// span. Use it only to remove replicas: it writes range deletions, which slow down all reads
// slightly until the next flush.
func (b *Batch) DeleteReplica(p kv.PartitionID, span kv.Span) error {
	b.changeReplica(p, Retained{})
	b.e.keys.set(p, Counters{})
	for _, sub := range [...]byte{stateRecord, stateApplied, stateCounters} {
		if err := b.b.Delete(appendStateKey(nil, p, sub), nil); err != nil {
			return wrapError("deleting the state of a replica", err)
		}
	}
	if span.IsEmpty() {
		return nil
	}
	b.e.noteDropped(span)
	b.locks.dropSpan(span, func(ek []byte) (kv.Key, error) {
		k, _, _, err := splitLockKey(ek)
		return k, err
	})
	b.records.dropSpan(span, func(ek []byte) (kv.Key, error) {
		k, _, err := splitRecordKey(ek)
		return k, err
	})
	b.rows.dropSpan(span, splitRowKey)
	for ek := range b.resolved { // iteration order does not matter
		if k, _, err := splitDataKey([]byte(ek)); err == nil && span.Contains(k) {
			delete(b.resolved, ek)
		}
	}
	if err := b.changes.finish(b); err != nil { // the list may be in the span
		return err
	}
	for _, s := range append((&SnapshotArgs{Span: span}).sections(), indexSections(span)...) {
		if err := b.b.DeleteRange(s.lo, s.hi, nil); err != nil {
			return wrapError("deleting the data of a replica", err)
		}
	}
	return nil
}

// PutSystem writes an unversioned system record. key may be any string.
func (b *Batch) PutSystem(key string, value []byte) error {
	return b.set(appendSystemKey(nil, key), value)
}

// DeleteSystem deletes an unversioned system record.
func (b *Batch) DeleteSystem(key string) error {
	return wrapError("deleting a system record", b.b.Delete(appendSystemKey(nil, key), nil))
}

// deleteKey writes a point deletion and counts it.
func (b *Batch) deleteKey(ek []byte) error {
	b.deletes++
	return b.b.Delete(ek, nil)
}

func (b *Batch) set(key, value []byte) error {
	return wrapError("writing", b.b.Set(key, value, nil))
}

// Discard releases the batch without committing it.
func (b *Batch) Discard() {
	_ = b.b.Close() // Close only releases memory
	b.b = nil
	b.locks = pendingRows{}
	b.records = pendingRows{}
	b.rows = pendingRows{}
}

// Commit makes the batch visible and releases it. The writes are not durable until the next flush;
// after a crash they are replayed from the Raft log.
//
// While flushes fail because the disk is full, Commit returns DiskFull instead of waiting
// indefinitely for memtable space. In that case it writes nothing, and the caller may retry or
// discard the batch.
func (b *Batch) Commit() error {
	if err := b.e.health.flushError(); err != nil {
		return err // the batch is unchanged, so the caller may retry
	}
	if err := b.e.waitForCapacity(b.Len(), b.pause); err != nil {
		return err
	}
	if err := b.changes.finish(b); err != nil {
		return err
	}
	// Sort the rows by key. Each memtable insert can then resume the search where the previous one
	// ended.
	slices.SortFunc(b.rows.put, func(x, y *pendingRow) int { return bytes.Compare(x.ek, y.ek) })
	for _, rows := range [...]*pendingRows{&b.locks, &b.records, &b.rows} {
		if err := rows.write(b.set); err != nil {
			return err
		}
	}
	b.e.health.writes.Add(int64(b.b.Count()))
	size := b.b.Len() + perEntryBytes*int(b.b.Count())
	if err := b.e.flushBefore(size); err != nil {
		return err
	}
	if b.e.isLarge(b.Len(), b.pause) {
		b.e.health.large.committed.Add(int64(size)) // in advance, because the commit starts the flush
	}
	if b.e.changesOwnership(b.replicas) {
		defer b.e.ownership.committed.Add(1) // afterward, so that a flush that sees the count includes the batch
	}
	err := b.e.changeReplicas(b.replicas, func() error { return b.e.versionCache.commit(b) })
	if err == nil {
		b.e.recent.committed(&b.locks)
		b.e.growth.add(b.grown)
	}
	b.Discard()
	if err != nil {
		b.e.recent.clear()
		return err
	}
	return b.e.committed(size, b.deletes)
}
