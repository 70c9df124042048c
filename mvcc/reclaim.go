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

// Garbage collection only writes deletion markers. Pebble drops the versions below them when new
// writes happen to cause a compaction there, which on a quiet node is never. This file compacts the
// spans in which enough was deleted.

// A span is compacted once the deleted bytes are a reclaimShare-th of its size on disk, so each of
// them costs at most that many bytes of compaction. Less than reclaimBytesMin is not worth a flush.
const (
	reclaimShare    = 5
	reclaimBytesMin = 4 << 20
)

// A store that commits more than reclaimBusyBytes between two calls of Reclaim is busy. Its writes
// cause compactions anyway, and should not compete with more, so up to reclaimSkipsMax calls in a row
// do nothing.
const (
	reclaimBusyBytes = 1 << 20
	reclaimSkipsMax  = 60
)

// freedSpan is a span in which versions were deleted since it was last compacted.
type freedSpan struct {
	lo, hi []byte // engine keys
	bytes  int64
	age    int // calls of Reclaim since anything was added
}

// reclaiming is not durable. After a restart, the space returns with the next collection in the
// span, with Pebble's own compactions, or with Defragment.
type reclaiming struct {
	mu    sync.Mutex
	freed []freedSpan // disjoint; at most about one for each replica

	compacting sync.Mutex // held during a manual compaction
	activity   int64      // Pebble's flushes and compactions at the last call of Reclaim; guarded by compacting
	skips      int        // calls in a row that found the store busy; guarded by compacting

	committed atomic.Int64 // bytes since the last call of Reclaim
}

// add records a step of a collection, and merges it with the spans that it overlaps.
func (r *reclaiming) add(f freedSpan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freed = slices.DeleteFunc(r.freed, func(o freedSpan) bool {
		if compareKeys(o.hi, f.lo) <= 0 || compareKeys(f.hi, o.lo) <= 0 {
			return false
		}
		f.lo = slices.MinFunc([][]byte{f.lo, o.lo}, compareKeys)
		f.hi = slices.MaxFunc([][]byte{f.hi, o.hi}, compareKeys)
		f.bytes += o.bytes
		return true
	})
	r.freed = append(r.freed, f)
}

// settled returns the spans whose collection has just paused for the time between two calls, and
// forgets those that are too small.
func (r *reclaiming) settled() (spans []freedSpan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freed = slices.DeleteFunc(r.freed, func(f freedSpan) bool { return f.age > 0 && f.bytes < reclaimBytesMin })
	for i := range r.freed {
		if r.freed[i].age++; r.freed[i].age == 2 {
			spans = append(spans, r.freed[i])
		}
	}
	return spans
}

// forget removes a span, unless it has changed in the meantime.
func (r *reclaiming) forget(f freedSpan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.freed = slices.DeleteFunc(r.freed, func(o freedSpan) bool { return o.age > 0 && bytes.Equal(o.lo, f.lo) })
}

// noteFreed records the part of a span that one step of a collection has covered.
func (e *Engine) noteFreed(s kv.Span, res GCResult) {
	if e.opts.Deterministic {
		return
	}
	if res.Resume != nil {
		s.End = res.Resume.Next() // so that the next step overlaps it
	}
	lo, hi := spanBounds(kindData, s)
	e.reclaiming.add(freedSpan{lo: lo, hi: hi, bytes: res.Bytes})
}

// Reclaim returns the space of collected garbage to the filesystem. The owner of the store calls it
// every few seconds. It blocks while it compacts, at the pace of other compactions.
func (e *Engine) Reclaim(ctx context.Context) error {
	return e.compacting(ctx, func(ctx context.Context) error {
		if r := &e.reclaiming; r.committed.Swap(0) > reclaimBusyBytes && r.skips < reclaimSkipsMax {
			r.skips++
			return nil
		}
		for _, f := range e.reclaiming.settled() {
			size, err := e.diskBytes(f.lo, f.hi)
			if err == nil && uint64(f.bytes)*reclaimShare >= size {
				e.reclaiming.forget(f)
				err = wrapError("reclaiming space", e.compactInSteps(ctx, f.lo, f.hi))
			}
			if err != nil {
				return err
			}
		}
		e.reclaiming.skips = 0
		// Pebble looks for blob files to rewrite only after a flush or a compaction.
		m, before := e.pebbleMetrics.newest(e), e.reclaiming.activity
		e.reclaiming.activity = m.Flush.Count + m.Compact.Count
		if b := &m.BlobFiles; e.reclaiming.activity == before && float64(b.ValueSize-b.ReferencedValueSize) > blobGarbageRatio*float64(b.ValueSize) {
			return e.FlushAsync()
		}
		return nil
	})
}

// Defragment compacts the versions of a span, however little was deleted in it.
func (e *Engine) Defragment(ctx context.Context, s kv.Span) error {
	if s.IsEmpty() {
		return nil
	}
	lo, hi := spanBounds(kindData, s)
	return e.compacting(ctx, func(ctx context.Context) error {
		return wrapError("defragmenting", e.compactInSteps(ctx, lo, hi))
	})
}

// compactInSteps compacts one table of the last level at a time. A compaction deletes its input only
// at its end, so one of a whole span could need more space than a nearly full disk has.
func (e *Engine) compactInSteps(ctx context.Context, lo, hi []byte) error {
	levels, err := e.db.SSTables(pebble.WithKeyRangeFilter(lo, hi))
	if err != nil {
		return err
	}
	for _, t := range levels[len(levels)-1] {
		// Pebble includes the end of the range, so a step ends at a table's last key.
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

// compacting runs manual compactions, one caller at a time. Their context ends when the store closes.
func (e *Engine) compacting(ctx context.Context, compact func(context.Context) error) error {
	e.reclaiming.compacting.Lock()
	defer e.reclaiming.compacting.Unlock()
	e.users.RLock()
	defer e.users.RUnlock()
	if e.closing.Err() != nil {
		return kv.Errorf(kv.Closed, "the store is closed")
	}
	// Damage must not be read again. That another compaction has lacked space is no obstacle: this one
	// drops deleted data, and may be the only way to get some.
	if err := e.Health(); err != nil && (kv.KindOf(err) != kv.DiskFull || e.FlushFailed() != nil) {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.closing, cancel)()
	return compact(ctx)
}

// FileBytes is DiskBytes for a caller that may overlap with closing. It returns 0 on any error.
func (e *Engine) FileBytes(s kv.Span) int64 {
	e.users.RLock()
	defer e.users.RUnlock()
	if e.closing.Err() != nil {
		return 0
	}
	n, _ := e.DiskBytes(s)
	return int64(n)
}
