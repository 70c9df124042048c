package mvcc

import (
	"sync/atomic"

	"github.com/kvd-db/kvd/kv"
)

// unflushed counts the writes committed since the last requested flush. Pebble's automatic flushes
// do not reset it, which at worst causes one early flush.
type unflushed struct {
	bytes   atomic.Int64
	deletes atomic.Int64 // number of point deletions
}

// unflushedDeletesMax is the number of point deletions in memtables that triggers a flush. Until
// the flush, iterators must step over each deletion, at 45 to 90 ns apiece. This slows down scans
// after garbage collection and reads of frequently locked keys. In sstables, deletions are soon
// compacted away.
const unflushedDeletesMax = 1 << 16

// perEntryBytes is an upper bound on the memtable's overhead per entry.
const perEntryBytes = 128

func (u *unflushed) reset() {
	u.bytes.Store(0)
	u.deletes.Store(0)
}

// committed accounts for a committed batch and starts a flush if one is due. If the disk is full,
// the next batch gets the error.
func (e *Engine) committed(bytes, deletes int) error {
	e.reclaiming.committed.Add(int64(bytes))
	e.health.written.committed.Add(int64(bytes))
	u := &e.unflushed
	size, gone := u.bytes.Add(int64(bytes)), u.deletes.Add(int64(deletes))
	if !e.opts.Deterministic {
		if gone <= unflushedDeletesMax {
			return nil
		}
		return e.FlushAsync()
	}
	// Flush early, because Pebble would flush a full memtable in the background at a
	// nondeterministic time.
	if size <= int64(e.opts.MemTableBytes/8) && gone <= unflushedDeletesMax {
		return nil
	}
	if err := e.Flush(); kv.KindOf(err) != kv.DiskFull {
		return err
	}
	return nil
}

// writtenBytes holds cumulative byte counts since the store was opened.
type writtenBytes struct {
	committed atomic.Int64
	flushing  atomic.Int64 // total committed bytes when the latest flush started
	flushed   atomic.Int64 // total committed bytes when the latest successful flush started
}

func (w *writtenBytes) flushBegan()     { w.flushing.Store(w.committed.Load()) }
func (w *writtenBytes) flushSucceeded() { w.flushed.Store(w.flushing.Load()) }

func (w *writtenBytes) unflushed() int64 {
	flushed := w.flushed.Load() // first, so that the difference is never negative
	return w.committed.Load() - flushed
}

// UnflushedBytes estimates the committed bytes that do not occupy disk space yet. It may
// underestimate by one memtable. It never blocks.
func (e *Engine) UnflushedBytes() int64 { return e.health.written.unflushed() }
