package mvcc

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// Garbage collection only writes point deletions. Pebble drops the deleted versions when new writes
// trigger a compaction of their range, which never happens on an idle node. The code in this file
// runs manual compactions of spans in which enough data was deleted.

// A span is compacted once the deleted bytes reach 1/reclaimShare of its size on disk, so each
// deleted byte costs at most reclaimShare bytes of compaction. Less than reclaimBytesMin is not
// worth a flush.
const (
	reclaimShare    = 5
	reclaimBytesMin = 4 << 20
)

// A store is busy if it commits more than reclaimBusyBytes between two calls of Reclaim. Its writes
// trigger compactions anyway and should not compete with additional ones, so Reclaim skips up to
// reclaimSkipsMax consecutive calls.
const (
	reclaimBusyBytes = 1 << 20
	reclaimSkipsMax  = 60
)

// freedSpan is a span in which versions were deleted since it was last compacted.
type freedSpan struct {
	lo, hi  []byte // engine keys
	bytes   int64
	age     int  // calls of Reclaim since GC last visited the span; negative while postponed
	dropped bool // its replicas were deleted, so all its bytes are freed
}

// reclaiming tracks the spans that Reclaim may compact. It is not persisted. After a restart, their
// space is reclaimed by the next garbage collection in the span, by Pebble's automatic compactions
// or by Defragment.
type reclaiming struct {
	mu    sync.Mutex
	freed []freedSpan // disjoint among those of one kind; at most about one for each replica

	compacting sync.Mutex // held during a manual compaction
	activity   int64      // flush and compaction count at the last Reclaim; guarded by compacting
	skips      int        // consecutive calls that found the store busy; guarded by compacting

	committed atomic.Int64 // bytes committed since the last call of Reclaim
}

// add records the span of a GC step and merges it with overlapping spans of its kind.
func (r *reclaiming) add(f freedSpan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freed = slices.DeleteFunc(r.freed, func(o freedSpan) bool {
		if o.dropped != f.dropped || compareKeys(o.hi, f.lo) <= 0 || compareKeys(f.hi, o.lo) <= 0 {
			return false
		}
		f.lo = slices.MinFunc([][]byte{f.lo, o.lo}, compareKeys)
		f.hi = slices.MaxFunc([][]byte{f.hi, o.hi}, compareKeys)
		f.bytes += o.bytes
		return true
	})
	r.freed = append(r.freed, f)
}

// settled advances the age of each span and returns those that garbage collection has not visited
// since the previous call, each only once. It discards such spans if less than reclaimBytesMin was
// deleted in them.
func (r *reclaiming) settled() (spans []freedSpan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freed = slices.DeleteFunc(r.freed, func(f freedSpan) bool {
		return f.age > 0 && !f.dropped && f.bytes < reclaimBytesMin
	})
	for i := range r.freed {
		r.freed[i].age++
		// The first call after a GC step makes the age 1, so 2 means a whole interval without one.
		// A span that is not compacted now keeps its bytes. The next GC step in it resets its age,
		// so small collections add up until a compaction is worthwhile.
		if r.freed[i].age == 2 {
			spans = append(spans, r.freed[i])
		}
	}
	return spans
}

// forget stops tracking a span that is about to be compacted, unless garbage collection has visited
// it again in the meantime.
func (r *reclaiming) forget(f freedSpan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freed = slices.DeleteFunc(r.freed, func(o freedSpan) bool {
		return o.age > 0 && o.dropped == f.dropped && bytes.Equal(o.lo, f.lo)
	})
}

// postpone makes a span whose compaction has failed settle again later. The usual cause is a full
// disk, which an immediate retry would only fill again.
func (r *reclaiming) postpone(f freedSpan) {
	r.forget(f)
	f.age = -reclaimSkipsMax
	r.add(f)
}

// noteFreed records, for Reclaim, the part of s that one GC step covered and the bytes that it
// deleted.
func (e *Engine) noteFreed(s kv.Span, res GCResult) {
	if e.opts.Deterministic {
		return
	}
	if len(res.Resume) > 0 {
		s.End = res.Resume.Next() // overlap the next step, so that the spans merge
	}
	lo, hi := spanBounds(kindData, s)
	e.reclaiming.add(freedSpan{lo: lo, hi: hi, bytes: res.Bytes})
}

// noteDropped records the span of a deleted replica for Reclaim. Pebble itself removes only the files that
// lie entirely within a range deletion and in a lower level. That leaves all of L0.
func (e *Engine) noteDropped(s kv.Span) {
	if e.opts.Deterministic {
		return
	}
	if len(s.End) > 0 {
		s.End = s.End.Next() // overlap the next replica, so that the spans of a keyspace merge
	}
	lo, hi := spanBounds(kindData, s)
	e.reclaiming.add(freedSpan{lo: lo, hi: hi, dropped: true})
}

// Reclaim returns the space of collected garbage to the filesystem. The store's owner should call
// it every few seconds. It blocks during its compactions, which are paced like all others. It also
// frees the cached backlogs that are no longer read.
func (e *Engine) Reclaim(ctx context.Context) error {
	return e.compacting(ctx, func(ctx context.Context) error {
		e.versionCache.backlogs.age()
		committed := e.reclaiming.committed.Swap(0)
		if r := &e.reclaiming; committed > reclaimBusyBytes && r.skips < reclaimSkipsMax {
			r.skips++
			return nil
		}
		var failed error
		for _, f := range e.reclaiming.settled() {
			if err := e.reclaimSpan(ctx, f); err != nil {
				e.reclaiming.postpone(f)
				failed = err
			}
		}
		if failed != nil {
			return failed
		}
		e.reclaiming.skips = 0
		// Pebble looks for blob files to rewrite only after a flush or a compaction.
		m, before := e.pebbleMetrics.newest(e), e.reclaiming.activity
		e.reclaiming.activity = m.Flush.Count + m.Compact.Count
		b := &m.BlobFiles
		if e.reclaiming.activity == before &&
			float64(b.ValueSize-b.ReferencedValueSize) > blobGarbageRatio*float64(b.ValueSize) {
			return e.FlushAsync()
		}
		return nil
	})
}

// reclaimSpan compacts a span if enough of it was freed.
func (e *Engine) reclaimSpan(ctx context.Context, f freedSpan) error {
	size, err := e.diskBytes(f.lo, f.hi)
	if err != nil {
		return err
	}
	if f.dropped {
		e.reclaiming.forget(f)
		f.bytes = int64(size)
	}
	if f.bytes < reclaimBytesMin || uint64(f.bytes)*reclaimShare < size {
		return nil
	}
	e.reclaiming.forget(f)
	return wrapError("reclaiming space", e.compactInSteps(ctx, f.lo, f.hi))
}

// Defragment compacts the versions in s, regardless of how much was deleted. It is not paced.
func (e *Engine) Defragment(ctx context.Context, s kv.Span) error {
	if s.IsEmpty() {
		return nil
	}
	defer e.pace.suspendPacing()()
	lo, hi := spanBounds(kindData, s)
	return e.compacting(ctx, func(ctx context.Context) error {
		return wrapError("defragmenting", e.compactInSteps(ctx, lo, hi))
	})
}

// compactInSteps compacts [lo, hi) one bottom-level sstable at a time. A compaction deletes its
// inputs only when it finishes, so compacting the whole span at once could exhaust a nearly full
// disk.
func (e *Engine) compactInSteps(ctx context.Context, lo, hi []byte) error {
	levels, err := e.db.SSTables(pebble.WithKeyRangeFilter(lo, hi))
	if err != nil {
		return err
	}
	for _, t := range levels[len(levels)-1] {
		// Pebble's Compact has an inclusive end bound, so each step ends at an sstable's largest
		// key.
		if end := t.Largest.UserKey; compareKeys(lo, end) < 0 && compareKeys(end, hi) < 0 {
			end = slices.Clone(end[:splitKey(end)])
			if compareKeys(lo, end) >= 0 {
				continue
			}
			if err := e.db.Compact(ctx, lo, end, true); err != nil {
				return err
			}
			lo = append(end, sentinel)
		}
	}
	if compareKeys(lo, hi) >= 0 {
		return nil
	}
	return e.db.Compact(ctx, lo, hi, true)
}

// compacting calls compact, serialized with other manual compactions. The context passed to compact
// is canceled when the store closes.
func (e *Engine) compacting(ctx context.Context, compact func(context.Context) error) error {
	e.reclaiming.compacting.Lock()
	defer e.reclaiming.compacting.Unlock()
	e.users.RLock()
	defer e.users.RUnlock()
	if e.closing.Err() != nil {
		return kv.Errorf(kv.Closed, "the store is closed")
	}
	// Do not read corrupt data again. Do proceed if only another compaction ran out of space,
	// because this compaction drops deleted data and may be the only way to free space.
	if err := e.Health(); err != nil && (kv.KindOf(err) != kv.DiskFull || e.FlushFailed() != nil) {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.closing, cancel)()
	return compact(ctx)
}

// FileBytes is like DiskBytes but may be called concurrently with Close. It returns 0 on any error.
func (e *Engine) FileBytes(s kv.Span) int64 {
	e.users.RLock()
	defer e.users.RUnlock()
	if e.closing.Err() != nil {
		return 0
	}
	n, _ := e.DiskBytes(s)
	return int64(n)
}

// tableBytes estimates the sstable bytes in [lo, hi).
func (e *Engine) tableBytes(lo, hi []byte) (sum uint64, err error) {
	tables, err := e.tables(lo, hi)
	for i := range tables {
		sum += tables[i].ApproximateSpanBytes
	}
	return sum, err
}

// tables returns the sstables that overlap [lo, hi), with their approximate size in that range.
// Pebble's EstimateDiskUsage is not used because it can be wrong during a compaction: both cache
// sums in one slice, which is copied when it grows (v2.1.7, cockroachdb/pebble#5239).
func (e *Engine) tables(lo, hi []byte) ([]pebble.SSTableInfo, error) {
	if compareKeys(lo, hi) >= 0 {
		return nil, nil
	}
	levels, err := e.db.SSTables(pebble.WithKeyRangeFilter(lo, hi), pebble.WithApproximateSpanBytes())
	return slices.Concat(levels...), wrapError("listing sstables", err)
}
