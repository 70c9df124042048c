package mvcc

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// flushing tracks the most recently requested flush. Each request rotates the mutable memtable, and
// the new memtable counts at its full size. While flushes are failing, retries must therefore not
// request further flushes.
type flushing struct {
	mu   sync.Mutex
	last <-chan struct{} // closed when the flush completes; nil before the first flush
}

// begin requests a flush of all committed writes. If an earlier flush is still failing, begin
// instead returns that flush's channel and sets all to false.
func (f *flushing) begin(e *Engine) (done <-chan struct{}, all bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last != nil && e.health.flushError() != nil {
		select {
		case <-f.last:
		default:
			return f.last, false, nil
		}
	}
	e.unflushed.reset()
	if f.last, err = e.db.AsyncFlush(); err != nil {
		f.last = nil
	}
	return f.last, true, wrapError("flushing", err)
}

// Flush makes all committed writes durable. If the disk rejects writes, Flush returns an error
// instead of waiting.
func (e *Engine) Flush() error {
	defer e.pace.suspendPacing()()
	// Load the count before the flush starts, so that the flush includes every batch that it
	// counts.
	owned := e.ownership.committed.Load()
	// A flush that was requested earlier and is being retried lacks the writes since then. Once it
	// succeeds, a second round flushes those.
	for all := false; !all; {
		failed := e.health.nextFailure()
		// Open the barrier, which blocks file creation after a failed flush, before this flush starts.
		// Opening it later could undo the closing by a flush that fails immediately.
		e.health.barrier.set(true)
		var done <-chan struct{}
		var err error
		if done, all, err = e.flushing.begin(e); err != nil {
			return err
		}
		if err := e.health.wait(done, failed); err != nil {
			return err
		}
	}
	e.ownership.flushed.Store(owned)
	if !e.opts.Deterministic {
		return nil
	}
	e.flushes++
	if e.flushes < compactEvery {
		return nil
	}
	// Ignore DiskFull and Corruption. Health reports them, as it does for the background
	// compactions of a non-deterministic store.
	if err := e.Compact(); kv.KindOf(err) != kv.DiskFull && kv.KindOf(err) != kv.Corruption {
		return err
	}
	return nil
}

// FlushAsync starts a flush of all committed writes and returns without waiting for it.
func (e *Engine) FlushAsync() error {
	_, _, err := e.flushing.begin(e)
	return err
}

const (
	// capacityCheckDivisor sets how often waitForCapacity reads Pebble's metrics: once for every
	// MemTableBytes/capacityCheckDivisor committed bytes.
	capacityCheckDivisor  = 8
	capacityCheckInterval = 5 * time.Millisecond // polling interval during a write stall
)

// waitForCapacity stalls a batch of the given size while flushes or compactions are too far behind.
// Pebble has its own write stalls, but it holds locks during them, so a store on a full disk could
// not be closed.
//
// A batch with a pause function always checks for a stall, and calls pause while it waits. Its size
// does not count toward the next check, so that the small batches that overtake it do not stall. A
// large batch also waits while flushes are merely behind, so that it does not stall all writes.
func (e *Engine) waitForCapacity(bytes int, pause func()) error {
	if e.opts.Deterministic {
		return nil
	}
	part := int64(e.opts.MemTableBytes / capacityCheckDivisor)
	if pause == nil {
		unchecked := e.uncheckedBytes.Add(int64(bytes))
		if unchecked < part {
			return nil
		}
	}
	for stalled := false; ; {
		m, memTable := e.pebbleMetrics.newest(e), uint64(e.opts.MemTableBytes)
		why := stallReason(m, memTable)
		if why == "" && !(e.isLarge(bytes, pause) && flushBehind(m.MemTable.Size, memTable)) {
			e.uncheckedBytes.Store(0)
			return nil
		}
		if why != "" && !stalled {
			stalled = true
			e.health.stalls.Add(1)
			e.opts.Logger.Infof("write stall: %s", why)
			if !e.isLarge(bytes, pause) {
				defer e.pace.suspendPacing()()
			}
		}
		if err := e.health.flushError(); err != nil {
			return err
		}
		if err := e.Health(); kv.KindOf(err) == kv.DiskFull { // a compaction ran out of space
			return err
		}
		if e.health.ending.Load() {
			return kv.Errorf(kv.Closed, "committing a batch: the store is closed")
		}
		for range capacityCheckInterval / time.Millisecond {
			time.Sleep(time.Millisecond)
			if pause != nil {
				pause()
			}
		}
	}
}

// isLarge reports whether a batch exceeds a memtable, and other batches can overtake it. A follower
// that catches up also pauses, but must not be limited to the speed of a paced flush.
func (e *Engine) isLarge(bytes int, pause func()) bool {
	return pause != nil && bytes > e.opts.MemTableBytes
}

// stallReason returns the reason why writes must stall, or "" if they can proceed.
func stallReason(m *pebble.Metrics, memTable uint64) string {
	switch {
	case m.MemTable.Size >= memTablesQueuedMax*memTable:
		return "memtable flushes are falling behind"
	case m.Levels[0].Sublevels >= l0SublevelsMax:
		return "L0 compactions are falling behind"
	}
	return ""
}
