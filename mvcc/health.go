package mvcc

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// health collects what Pebble's background work reports. Pebble calls it from its own
// goroutines, several at once; this is the one place of the package that they reach.
type health struct {
	damaged atomic.Pointer[kv.Error] // the first corruption: stays
	failed  atomic.Pointer[kv.Error] // the last failed flush or compaction: until a flush succeeds
	flush   atomic.Pointer[kv.Error] // the last failed flush: until one succeeds
	gate    *gate                    // of a deterministic store; nil: none
	waits   func(forSpace bool)      // Options.Waits
	ending  atomic.Bool              // the store closes
	stuck   chan error               // room for one: the store closes, and its list of tables waits for space
	stalls  atomic.Int64
	flushes atomic.Int64
	written writtenBytes

	mu       sync.Mutex
	ended    error               // of the flush that has ended last
	failure  chan struct{}       // closed when the next flush fails
	reported map[string]struct{} // damaged files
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

// flushError is why the newest flush failed, nil if it has not.
func (h *health) flushError() error {
	if e := h.flush.Load(); e != nil {
		return e
	}
	return nil
}

func (h *health) listener(log Logger) *pebble.EventListener {
	l := &pebble.EventListener{
		BackgroundError: func(err error) {
			e := wrapError("background work of the store", err)
			switch kv.KindOf(e) {
			case kv.DiskFull, kv.Corruption, kv.Unavailable:
				log.Infof("%v", e) // tried again some times a second; whoever tells people reads Health
			default:
				log.Errorf("background work of the store failed: %v", err)
			}
			h.report(e)
			if h.isFlushError(err) {
				h.flushFailed(wrapError("flushing", err))
			}
		},
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			if h.firstReport(i.Path) {
				log.Errorf("damage in the store: %v", i)
			} else if h.gate == nil {
				time.Sleep(damagePause)
			}
			h.report(kv.Errorf(kv.Corruption, "the file %s of the store is damaged (%v): what is damaged is never served; replace the replicas on this store", i.Path, i.Details))
		},
		FlushBegin: func(pebble.FlushInfo) { h.written.flushing.Store(h.written.committed.Load()) },
		FlushEnd:   func(i pebble.FlushInfo) { h.flushEnded(i.Err) },
		WriteStallBegin: func(i pebble.WriteStallBeginInfo) {
			h.stalls.Add(1)
			log.Infof("writes wait: %s", i.Reason)
		},
	}
	l.EnsureDefaults(log)
	return l
}

// damagePause is a pause after each further report of the same damage. Pebble reads a table for its statistics until that succeeds,
// without a pause, and would keep a CPU busy with it.
const damagePause = 20 * time.Millisecond

// firstReport reports whether damage to a file was not reported before.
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

// emptyFlush is how a flush without output ends, which has gone well (Pebble v2.1.7, compaction.go: errEmptyTable).
const emptyFlush = "pebble: empty table"

// flushEnded notes the end of a flush. One that has failed is reported as a background error too.
func (h *health) flushEnded(err error) {
	if err == nil || err.Error() == emptyFlush {
		h.written.flushed.Store(h.written.flushing.Load())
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

// isOfFlush reports whether an error is the one that the last flush ended with.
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
	h.gate.set(false)
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.failure)
	h.failure = make(chan struct{})
}

// clearFailure forgets this failure, and no other one: it is over, though no flush has succeeded yet. nil: there was none.
func (h *health) clearFailure(failed *kv.Error) {
	if failed != nil {
		h.failed.CompareAndSwap(failed, nil)
		if h.flush.CompareAndSwap(failed, nil) {
			h.gate.set(true)
		}
	}
}

// nextFailure is closed when the next flush fails.
func (h *health) nextFailure() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failure
}

// wait waits until a flush is done, or until one fails that ends after failed was taken from nextFailure. Pebble tries a
// failed flush again and again, so its own channel would stay silent for as long as the disk is full.
func (h *health) wait(done, failed <-chan struct{}) error {
	for {
		select {
		case <-done:
			return nil
		case <-failed:
		}
		failed = h.nextFailure()
		select {
		case <-done: // overcome
			return nil
		default:
		}
		if err := h.flushError(); err != nil {
			return err
		}
	}
}
