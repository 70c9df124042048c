package mvcc

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// health records the errors and events of Pebble's background work. Pebble calls it concurrently
// from its own goroutines.
type health struct {
	damaged atomic.Pointer[kv.Error] // first corruption error; never cleared
	failed  atomic.Pointer[kv.Error] // last flush or compaction error; cleared by a successful flush
	flush   atomic.Pointer[kv.Error] // last flush error; cleared by a successful flush
	barrier *flushBarrier            // nil unless the store is deterministic
	waits   func(forSpace bool)      // Options.Waits; told when a wait for disk space starts and ends
	ending  atomic.Bool              // the store is closing
	stuck   chan error               // capacity 1; signals that closing is blocked on a manifest write
	stalls  atomic.Int64
	writes  atomic.Int64
	flushes atomic.Int64
	written writtenBytes
	large   writtenBytes // the part of written in large batches (see Engine.isLarge)

	failedReads atomic.Uint64 // counted before the read returns, for Reader.nextPrefix

	mu       sync.Mutex
	ended    error               // result of the most recent flush
	failure  chan struct{}       // closed when the next flush fails
	reported map[string]struct{} // paths of files already reported as corrupt
}

func newHealth() *health { return &health{failure: make(chan struct{}), stuck: make(chan error, 1)} }

func (h *health) current() error {
	if e := h.damaged.Load(); e != nil {
		return e
	}
	if e := h.failed.Load(); e != nil {
		return e
	}
	return nil
}

// flushError returns the error of the most recent flush, or nil if it succeeded.
func (h *health) flushError() error {
	if e := h.flush.Load(); e != nil {
		return e
	}
	return nil
}

func (h *health) listener(log Logger) *pebble.EventListener {
	l := &pebble.EventListener{
		BackgroundError: func(err error) {
			if errors.Is(err, pebble.ErrCancelledCompaction) {
				return // an excise has canceled a flush, which Pebble restarts at once
			}
			e := wrapError("background flush or compaction", err)
			switch kv.KindOf(e) {
			case kv.DiskFull, kv.Corruption, kv.Unavailable:
				// Pebble retries several times per second, so log at a low level. The node alerts
				// operators based on Health.
				log.Infof("%v", e)
			default:
				log.Errorf("background flush or compaction failed: %v", err)
			}
			h.report(e)
			if h.isFlushError(err) {
				h.flushFailed(wrapError("flushing", err))
			}
		},
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			h.failedReads.Add(1)
			first := h.firstReport(i.Path)
			if first {
				log.Errorf("storage corruption detected: %v", i)
			} else if h.barrier == nil {
				time.Sleep(damagePause)
			}
			h.report(kv.Errorf(kv.Corruption,
				"store file %s is damaged (%v): damaged data is never served; replace the replicas on this store", i.Path, i.Details))
		},
		FlushBegin: func(pebble.FlushInfo) {
			h.written.flushBegan()
			h.large.flushBegan()
		},
		FlushEnd: func(i pebble.FlushInfo) { h.flushEnded(i.Err) },
		WriteStallBegin: func(i pebble.WriteStallBeginInfo) {
			h.stalls.Add(1)
			log.Infof("write stall: %s", i.Reason)
		},
	}
	l.EnsureDefaults(log)
	return l
}

// damagePause is the delay after each repeated report of the same corruption. Pebble retries
// loading an sstable's statistics without backoff and would otherwise keep a CPU busy.
const damagePause = 20 * time.Millisecond

// firstReport reports whether this is the first corruption report for path.
func (h *health) firstReport(path string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, known := h.reported[path]; known {
		return false
	}
	if h.reported == nil {
		h.reported = map[string]struct{}{}
	}
	h.reported[path] = struct{}{}
	return true
}

// emptyFlush is the error text of a successful flush that produced no output (Pebble v2.1.7,
// compaction.go: errEmptyTable).
const emptyFlush = "pebble: empty table"

// flushEnded records the result of a flush. Pebble also reports a failed flush as a background
// error.
func (h *health) flushEnded(err error) {
	if err == nil || err.Error() == emptyFlush {
		h.written.flushSucceeded()
		h.large.flushSucceeded()
	}
	h.mu.Lock()
	h.ended = err
	h.mu.Unlock()
	if err == nil {
		h.flushes.Add(1)
	}
	if err == nil || err.Error() == emptyFlush {
		h.failed.Store(nil)
		h.flush.Store(nil)
	}
}

// isFlushError reports whether err is the error of the most recent flush.
func (h *health) isFlushError(err error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ended != nil && errors.Is(err, h.ended)
}

func (h *health) report(err error) {
	e := kv.AsError(err)
	if e.Kind == kv.Corruption {
		h.damaged.CompareAndSwap(nil, e)
	}
	h.failed.Store(e)
}

func (h *health) flushFailed(err error) {
	h.flush.Store(kv.AsError(err))
	h.barrier.set(false)
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.failure)
	h.failure = make(chan struct{})
}

// clearFailure clears the given failure, which has been resolved although no flush has succeeded
// yet. It leaves other failures in place and does nothing if failed is nil.
func (h *health) clearFailure(failed *kv.Error) {
	if failed != nil {
		h.failed.CompareAndSwap(failed, nil)
		cleared := h.flush.CompareAndSwap(failed, nil)
		if cleared {
			h.barrier.set(true)
		}
	}
}

// nextFailure returns a channel that is closed when the next flush fails.
func (h *health) nextFailure() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failure
}

// wait blocks until done is closed or a flush fails. failed must come from nextFailure. Pebble
// retries a failed flush indefinitely, so waiting only on done would block for as long as the disk
// is full.
func (h *health) wait(done, failed <-chan struct{}) error {
	for {
		select {
		case <-done:
			return nil
		case <-failed:
		}
		// Take the next channel before checking the error, so that no failure falls between the
		// two. The error may have been cleared already, in which case the wait continues.
		failed = h.nextFailure()
		select {
		case <-done: // a retry of the flush has succeeded
			return nil
		default:
		}
		if err := h.flushError(); err != nil {
			return err
		}
	}
}
