// Package audit writes a node's audit log, whose format docs/format.md describes.
//
//	Log.Add ─► a queue of limited size ─► one goroutine ─► JSON lines ─► a file that rotates
//
// Invariants:
//   - Add never waits for the file.
//   - A record that is not written is counted, in Dropped and in the next line that is written.
//   - A Record has no field for a value, a token or a transaction's ID.
package audit

import (
	"bytes"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/logqueue"
	"github.com/kvd-db/kvd/kv"
)

const (
	// queueBytesMax holds a few seconds of a busy node's records.
	queueBytesMax = 16 << 20
	// writeEvery lets records accumulate, so that one system call writes many. A crash loses that much.
	writeEvery = 50 * time.Millisecond
	// chunkBytes is the size at which encoded lines are written.
	chunkBytes = 256 << 10
	// deniedPerSecondMax keeps callers without any rights from displacing the other records.
	deniedPerSecondMax = 100
	// keyspaceWaitMax is how long a record waits for the name of a new keyspace. Nodes fetch the names
	// every second.
	keyspaceWaitMax = 2 * time.Second
	// closeWaitMax keeps a hung file from delaying a shutdown.
	closeWaitMax = 2 * time.Second
)

// Options configures a Log.
type Options struct {
	Path     string
	BytesMax int64 // of the file and its predecessors together
	// Keyspace returns the keyspace with an ID, or the zero value if the node does not know it.
	Keyspace func(kv.KeyspaceID) kv.Keyspace
}

// Log is an open audit log. It is safe for concurrent use.
type Log struct {
	keyspace         func(kv.KeyspaceID) kv.Keyspace
	queue            *logqueue.Queue[*Record]
	written, dropped atomic.Int64
	failure          atomic.Pointer[error]     // the cause of the last loss; nil unless a write failed
	lostAt           atomic.Pointer[time.Time] // nil until the first loss

	mu          sync.Mutex
	deniedSince time.Time
	denied      int

	// The writing goroutine owns these fields.
	file     *file
	lines    bytes.Buffer
	buffered int64 // records in lines
	filed    int64 // records written before the path named a socket, which a late collector deletes
	reported int64 // dropped records that the file mentions
}

// Open opens or creates the file. The caller must close the log.
func Open(o Options) (*Log, error) {
	f := &file{path: o.Path, bytesMax: o.BytesMax / filesKept}
	unclean, err := f.open()
	// A collector may start after the node, and create its directory only then. Service managers do not
	// restart a node whose settings are invalid.
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.EAGAIN) || errors.Is(err, fs.ErrNotExist) {
		return nil, kv.Errorf(kv.Unavailable, "cannot open the audit log: %v; start its collector or create its directory, or correct --audit-log", err)
	}
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot open the audit log: %v; give each node a writable file of its own with --audit-log", err)
	}
	l := &Log{keyspace: o.Keyspace, file: f, queue: logqueue.New[*Record](queueBytesMax)}
	if unclean {
		l.lostAt.Store(new(time.Now()))
	}
	l.Add(&Record{Op: opStart, Unclean: unclean})
	go l.queue.Deliver(l.deliver)
	return l, nil
}

// Add queues a record, or drops it if the queue is full. It takes ownership of r, and sets its time.
func (l *Log) Add(r *Record) {
	r.Time = time.Now()
	allowed := r.Result != kv.Denied.String() || l.allowDenial(r.Time)
	if allowed && l.queue.Add(r, r.size()) {
		return
	}
	l.drop(1, nil)
	l.queue.Wake() // the file must mention the loss even if no record follows
}

// drop counts lost records. cause is nil unless a write failed.
func (l *Log) drop(records int64, cause error) {
	l.failure.Store(&cause)
	l.lostAt.Store(new(time.Now()))
	l.dropped.Add(records)
}

func (l *Log) allowDenial(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.deniedSince) >= time.Second {
		l.deniedSince = now
		l.denied = 0
	}
	l.denied++
	return l.denied <= deniedPerSecondMax
}

// Written returns the number of records that have reached the file.
func (l *Log) Written() int64 { return l.written.Load() }

// Dropped returns the number of records that never will.
func (l *Log) Dropped() int64 { return l.dropped.Load() }

// Err returns the error of the write that caused the last loss, or nil if that had another cause.
func (l *Log) Err() error {
	if err := l.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// LostWithin reports whether the log has recently dropped a record, or found that the previous run
// ended without writing all of its own.
func (l *Log) LostWithin(d time.Duration) bool {
	at := l.lostAt.Load()
	return at != nil && time.Since(*at) < d
}

// Overgrown returns the reason why the file cannot rotate, if it has outgrown Options.BytesMax.
func (l *Log) Overgrown() error {
	if err := l.file.overgrown.Load(); err != nil {
		return *err
	}
	return nil
}

// Close writes the remaining records and marks the end as clean. If the file hangs, Close returns
// anyway, and the goroutine ends when its write does.
func (l *Log) Close() { l.queue.Close(closeWaitMax) }

// pause waits for writeEvery. It returns false at once if the log is closing.
func (l *Log) pause() bool {
	select {
	case <-time.After(writeEvery):
		return true
	case <-l.queue.Closing():
		return false
	}
}

// deliver writes a batch of records. Add has already counted the dropped ones.
func (l *Log) deliver(b logqueue.Batch[*Record]) {
	for _, r := range b.Items {
		for r.awaitsKeyspace(l.keyspace) && time.Since(r.Time) < keyspaceWaitMax && l.pause() {
			l.flush()
		}
		r.encode(&l.lines, l.keyspace)
		l.buffered++
		if l.lines.Len() >= chunkBytes {
			l.flush()
		}
	}
	l.flush()
	if !b.Last {
		l.pause()
		return
	}
	(&Record{Time: time.Now(), Op: opStop}).encode(&l.lines, l.keyspace)
	l.flush()
	l.file.close()
}

// flush writes the encoded lines, and one more if records were dropped.
func (l *Log) flush() {
	dropped := l.dropped.Load()
	if dropped > l.reported {
		(&Record{Time: time.Now(), Op: opDropped, Count: dropped - l.reported}).encode(&l.lines, l.keyspace)
	}
	if l.lines.Len() == 0 {
		return
	}
	err := l.file.write(l.lines.Bytes())
	if l.file.socket && l.filed > 0 {
		l.drop(l.filed, errors.New("a collector's socket has replaced the file that held the first records"))
		l.filed = 0
	}
	if err == nil {
		if !l.file.socket {
			l.filed += l.buffered
		}
		l.written.Add(l.buffered)
		l.reported = dropped
	} else {
		l.drop(l.buffered, err)
	}
	l.lines.Reset()
	l.buffered = 0
}
