package mvcc

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// Engine is one open store. Its methods may be called from several goroutines at once; a
// Batch and a Reader belong to one. With Options.Deterministic everything belongs to one.
type Engine struct {
	opts    Options
	db      *pebble.DB
	pebble  *pebble.Options
	health  *health
	pace    *pace
	staging string // directory of tables being received
	caches
	flushing      flushing
	pebbleMetrics metricsReader
	closed        chan error // the result of closing db
	stepped

	reclaiming   reclaiming
	closing      context.Context // ends when the store begins to close
	beginClosing context.CancelFunc
	users        sync.RWMutex // read-locked by calls that may overlap with closing

	spans     *spans        // nil until the first claim
	receivers atomic.Uint64 // numbers the staged files
}

// caches have in memory what would cost a read of the store otherwise.
type caches struct {
	retained       retained
	unflushed      unflushed
	uncheckedBytes atomic.Int64 // bytes committed since the store was last found to have room
	recent         recentLocks
	versionCache   *versionCache
}

// stepped is of deterministic stores only.
type stepped struct {
	flushes int                  // since the last compaction
	readers map[*Reader]struct{} // open
}

const (
	stagingDirName = "staging"
	// compactEvery is the number of flushes between two compactions of a deterministic store:
	// each flush is one more table to look into.
	compactEvery = 12
)

// Open opens the store in opts.Dir, or makes one in an empty directory.
func Open(opts Options) (*Engine, error) {
	opts.setDefaults()
	fs := opts.FS
	if err := checkFormat(fs, opts.Dir); err != nil {
		return nil, err
	}
	e := &Engine{opts: opts, health: newHealth(), pace: newPace(&opts), staging: fs.PathJoin(opts.Dir, stagingDirName)}
	e.closing, e.beginClosing = context.WithCancel(context.Background())
	e.readers = map[*Reader]struct{}{}
	e.retained.byPartition = map[kv.PartitionID]Retained{}
	// What a crash left of a snapshot being received was never part of the store.
	if err := fs.RemoveAll(e.staging); err != nil {
		return nil, wrapError("removing "+e.staging, err)
	}
	if err := fs.MkdirAll(e.staging, 0o755); err != nil {
		return nil, wrapError("creating "+e.staging, err)
	}
	e.versionCache = newVersionCache(opts.versionCacheBytes())
	if d := &e.versionCache.dead; opts.Deterministic {
		d.keysMin = min(d.keysMin, 2) // a simulation has few keys
	}
	e.pebble = opts.pebbleOptions(e.health, e.pace)
	defer e.pebble.Cache.Unref() // Pebble holds its own reference
	db, err := pebble.Open(opts.Dir, e.pebble)
	if err != nil {
		return nil, wrapError("opening the store "+opts.Dir, err)
	}
	e.db = db
	e.pace.db.Store(db)
	e.pebbleMetrics.last = db.Metrics()
	if err = e.checkBlobs(); err == nil {
		err = e.loadRetained()
	}
	if err != nil {
		_ = e.Abandon()
		return nil, err
	}
	return e, nil
}

// Close makes everything durable and closes the store. No Reader may be open.
func (e *Engine) Close() error {
	e.pace.end()
	err := e.Flush()
	if err2 := e.Abandon(); err == nil {
		err = err2
	}
	return err
}

// Abandon closes the store without a flush: what was not flushed is gone, as in a crash. A
// deterministic store closes the readers that its process has left open; in all others that is an error.
// With DiskFull the list of tables waits for space, and the store stays open until there is some, or the process ends.
func (e *Engine) Abandon() error {
	e.health.ending.Store(true)
	e.beginClosing()
	e.pace.end()
	e.health.gate.end()
	for r := range e.readers { // in any order: nothing is read any more
		r.Close()
	}
	what := "closing the store " + e.opts.Dir
	if e.opts.Deterministic {
		return wrapError(what, e.db.Close())
	}
	e.closed = make(chan error, 1)
	go func() {
		e.users.Lock()
		defer e.users.Unlock()
		e.pebbleMetrics.end()
		e.closed <- e.db.Close()
	}()
	select {
	case err := <-e.closed:
		return wrapError(what, err)
	case err := <-e.health.stuck:
		return wrapError(what, err)
	}
}

// Compact rewrites the whole store into one sorted level. It is expensive.
func (e *Engine) Compact() error {
	defer e.pace.suspendPacing()()
	e.flushes = 0
	lo, hi := appendPrefix(nil, 0x00, nil), appendPrefix(nil, 0xff, nil)
	return wrapError("compacting", e.db.Compact(context.Background(), lo, hi, false))
}

// Health is nil, or the last error of Pebble's background work: DiskFull and Internal until a
// flush succeeds, Corruption for ever. The node hands its leaderships over while it is not nil.
func (e *Engine) Health() error { return e.health.current() }

// FlushFailed is why the newest flush failed, nil if it has not. What is not DiskFull, Unavailable or Corruption is the disk's
// failure: the store must not go on (rule 57).
func (e *Engine) FlushFailed() error { return e.health.flushError() }

// MemTableBytes is how much is not flushed yet.
func (e *Engine) MemTableBytes() uint64 { return e.pebbleMetrics.newest(e).MemTable.Size }

// Flushes counts the flushes since Open: when it has changed, FlushedApplied may have too.
func (e *Engine) Flushes() int64 { return e.health.flushes.Load() }

// Metrics are numbers for people and for back-pressure.
type Metrics struct {
	MemTableBytes       uint64
	DiskBytes           uint64
	BlobBytes           uint64 // part of DiskBytes
	L0Sublevels         int
	ReadAmplification   int
	CompactionDebtBytes uint64
	Flushes             int64
	Compactions         int64
	CacheHits           int64
	CacheMisses         int64
	VersionCacheHits    int64 // keys that were read from the version cache
	VersionCacheMisses  int64
	OpenIterators       int64
	WriteStalls         int64

	// Deprecated: Use VersionCacheHits and VersionCacheMisses.
	AtHandHits, AtHandMisses int64
}

// Metrics reads them all at once.
func (e *Engine) Metrics() Metrics {
	m := e.pebbleMetrics.newest(e)
	hits, misses := e.versionCache.hits.Load(), e.versionCache.misses.Load()
	return Metrics{
		MemTableBytes:       m.MemTable.Size,
		DiskBytes:           m.DiskSpaceUsage(),
		BlobBytes:           m.BlobFiles.LiveSize,
		L0Sublevels:         int(m.Levels[0].Sublevels),
		ReadAmplification:   m.ReadAmp(),
		CompactionDebtBytes: m.Compact.EstimatedDebt,
		Flushes:             m.Flush.Count,
		Compactions:         m.Compact.Count,
		CacheHits:           m.BlockCache.Hits,
		CacheMisses:         m.BlockCache.Misses,
		VersionCacheHits:    hits,
		VersionCacheMisses:  misses,
		AtHandHits:          hits,
		AtHandMisses:        misses,
		OpenIterators:       m.TableIters,
		WriteStalls:         e.health.stalls.Load(),
	}
}

// DiskBytes estimates the bytes on disk of the versions in a span. Values in files of their own are counted as if
// tables held equal shares of them.
func (e *Engine) DiskBytes(s kv.Span) (uint64, error) {
	return e.diskBytes(spanBounds(kindData, s))
}

func (e *Engine) diskBytes(lo, hi []byte) (uint64, error) {
	n, err := e.tableBytes(lo, hi)
	m := e.pebbleMetrics.newest(e)
	total := m.Total()
	if all := uint64(total.TablesSize); err == nil && all > 0 {
		n += uint64(float64(m.BlobFiles.LiveSize) * min(1, float64(n)/float64(all)))
	}
	return n, err
}

func wrapFatal(format string, args ...any) string {
	return "the store cannot go on: " + fmt.Sprintf(format, args...)
}
