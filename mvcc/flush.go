package mvcc

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// flushing is the flush that was asked for last. Each one takes the memtable away that is being written, and what takes its
// place counts at its full size: while flushes fail there must not be one more for each attempt.
type flushing struct {
	mu   sync.Mutex
	last <-chan struct{} // closed when it is done; nil: there was none
}

// begin asks for a flush of everything committed so far. While an earlier one fails that is returned instead, and all is false.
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

// Flush makes everything committed so far durable. It fails, instead of waiting, while the
// disk refuses writes.
func (e *Engine) Flush() error {
	defer e.pace.suspendPacing()()
	for all := false; !all; {
		failed := e.health.nextFailure()
		e.health.gate.set(true) // first: a flush that fails at once closes the gate again, and it stays so
		var done <-chan struct{}
		var err error
		if done, all, err = e.flushing.begin(e); err != nil {
			return err
		}
		if err := e.health.wait(done, failed); err != nil {
			return err
		}
	}
	if !e.opts.Deterministic {
		return nil
	}
	if e.flushes++; e.flushes < compactEvery {
		return nil
	}
	// Elsewhere compactions go on in the background: Health reports a full disk and damage.
	if err := e.Compact(); kv.KindOf(err) != kv.DiskFull && kv.KindOf(err) != kv.Corruption {
		return err
	}
	return nil
}

// FlushAsync begins to make everything committed so far durable, and does not wait.
func (e *Engine) FlushAsync() error {
	_, _, err := e.flushing.begin(e)
	return err
}

const (
	// roomCheckPart: after this part of a memtable has been committed, the store's metrics are read again.
	capacityCheckDivisor  = 8
	capacityCheckInterval = 5 * time.Millisecond // while there is no room
)

// awaitRoom waits while flushes or compactions are too far behind for a batch of so many bytes. Pebble would too, but with its locks, and
// for as long as the disk is full: nobody could close it.
//
// A batch with a pause function always checks, and calls it while it waits. It does not count
// toward the check, so that the small batches that overtake it do not have to wait.
func (e *Engine) waitForCapacity(bytes int, pause func()) error {
	part := int64(e.opts.MemTableBytes / capacityCheckDivisor)
	if e.opts.Deterministic || pause == nil && e.uncheckedBytes.Add(int64(bytes)) < part {
		return nil
	}
	for waits := false; ; waits = true {
		why := stallReason(e.pebbleMetrics.newest(e), uint64(e.opts.MemTableBytes))
		if why == "" {
			e.uncheckedBytes.Store(0)
			return nil
		}
		if !waits {
			e.health.stalls.Add(1)
			e.opts.Logger.Infof("writes wait: %s", why)
		}
		if err := e.health.flushError(); err != nil {
			return err
		}
		if err := e.Health(); kv.KindOf(err) == kv.DiskFull { // of a compaction
			return err
		}
		if e.health.ending.Load() {
			return kv.Errorf(kv.Closed, "committing a batch: the store is closed")
		}
		for range capacityCheckInterval / time.Millisecond {
			if time.Sleep(time.Millisecond); pause != nil {
				pause()
			}
		}
	}
}

// behind is why writes must wait, empty if they need not.
func stallReason(m *pebble.Metrics, memTable uint64) string {
	switch {
	case m.MemTable.Size >= memTablesQueuedMax*memTable:
		return "flushes are behind"
	case m.Levels[0].Sublevels >= l0SublevelsMax:
		return "compactions of L0 are behind"
	}
	return ""
}
