package mvcc

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// Engine is an open store. Its methods are safe for concurrent use, but a Batch or Reader must be
// used by one goroutine only. With Options.Deterministic, all use must be from a single goroutine.
type Engine struct {
	opts    Options
	db      *pebble.DB
	pebble  *pebble.Options
	health  *health
	pace    *pace
	staging string // directory for the sstables of incoming snapshots
	caches
	flushing      flushing
	growth        growth
	pebbleMetrics metricsReader
	closed        chan error // receives the result of closing db
	stepped

	reclaiming   reclaiming
	closing      context.Context // canceled when the store starts to close
	beginClosing context.CancelFunc
	users        sync.RWMutex // read-locked by calls that may run concurrently with Close

	spans     *spans        // the key span of each replica; nil until the first ClaimSpan
	receivers atomic.Uint64 // counter for unique names of staged sstables
	indexing  atomic.Bool   // see EnableIndexes
}

// caches holds in-memory state that would otherwise have to be read from Pebble.
type caches struct {
	retained       retained
	keys           keyCounts
	frozen         frozen
	unflushed      unflushed
	ownership      ownership
	uncheckedBytes atomic.Int64 // bytes committed since the last successful capacity check
	recent         recentLocks
	versionCache   *versionCache
}

// stepped holds state that only a store with Options.Deterministic uses.
type stepped struct {
	flushes int                  // flushes since the last compaction
	readers map[*Reader]struct{} // open readers
}

const (
	stagingDirName = "staging"
	// compactEvery is the number of flushes between compactions of a deterministic store. Each
	// flush adds an sstable that reads must search.
	compactEvery = 12
)

// Open opens the store in opts.Dir. If the directory is empty, Open creates a new store.
func Open(opts Options) (*Engine, error) {
	opts.setDefaults()
	fs := opts.FS
	if err := checkFormat(fs, opts.Dir); err != nil {
		return nil, err
	}
	var err error
	if opts.FS, err = trackFiles(&opts); err != nil {
		return nil, err
	}
	e := &Engine{opts: opts, health: newHealth(), staging: fs.PathJoin(opts.Dir, stagingDirName)}
	e.pace = newPace(&opts, e.health)
	e.closing, e.beginClosing = context.WithCancel(context.Background())
	e.readers = map[*Reader]struct{}{}
	e.retained.byPartition = map[kv.PartitionID]retainedEntry{}
	e.keys.byPartition = map[kv.PartitionID]int64{}
	// Remove partially received snapshots left by a crash. They were never part of the store.
	if err := fs.RemoveAll(e.staging); err != nil {
		return nil, wrapError("removing "+e.staging, err)
	}
	if err := fs.MkdirAll(e.staging, 0o700); err != nil {
		return nil, wrapError("creating "+e.staging, err)
	}
	e.versionCache = newVersionCache(opts.versionCacheBytes())
	e.versionCache.interleave = opts.Interleave
	if !opts.Deterministic {
		e.versionCache.unreadBytesMax = unreadBytesMax
	}
	if d := &e.versionCache.dead; opts.Deterministic {
		d.keysMin = min(d.keysMin, 2) // simulations have few keys, so cache even short tombstone runs
	}
	e.pebble = opts.pebbleOptions(e.health, e.pace)
	defer e.pebble.Cache.Unref() // Pebble holds its own reference
	e.growth = growth{opts: &e.opts, keys: &e.keys, pace: e.pace, cache: e.pebble.Cache}
	if x := &e.pebble.Experimental; opts.GrowMemTables {
		x.SpanPolicyFunc = e.growth.inlineOldVersions(x.SpanPolicyFunc)
	} else {
		e.growth.memTable.Store(int64(opts.MemTableBytes))
	}
	e.versionCache.backlogs.reserve = e.growth.lend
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
	e.growth.observe(e.pebbleMetrics.last)
	return e, nil
}

// Close flushes and closes the store. All Readers must be closed first.
func (e *Engine) Close() error {
	e.pace.end()
	err := e.Flush()
	err2 := e.Abandon()
	if err == nil {
		err = err2
	}
	return err
}

// Abandon closes the store without flushing, so unflushed writes are lost as in a crash. A
// deterministic store closes any Readers that are still open; for other stores an open Reader is an
// error.
//
// If a manifest write is waiting for disk space, Abandon returns DiskFull, and the store stays open
// until space is available or the process exits.
func (e *Engine) Abandon() error {
	e.health.ending.Store(true)
	e.beginClosing()
	e.pace.end()
	e.health.barrier.end()
	for r := range e.readers { // iteration order does not matter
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

// Compact compacts the entire store into a single level. It is expensive.
func (e *Engine) Compact() error {
	defer e.pace.suspendPacing()()
	e.flushes = 0
	lo, hi := appendPrefix(nil, 0x00, nil), appendPrefix(nil, 0xff, nil)
	return wrapError("compacting", e.db.Compact(context.Background(), lo, hi, false))
}

// Health returns the last error of Pebble's background work, or nil. DiskFull and Internal errors
// are cleared by the next successful flush; Corruption is permanent. The node transfers its
// leaderships away while Health returns an error.
func (e *Engine) Health() error { return e.health.current() }

// FlushFailed returns the error of the most recent flush, or nil if it succeeded. Any kind other
// than DiskFull, Unavailable or Corruption means that the disk has failed and the process must exit
// (rule 57).
func (e *Engine) FlushFailed() error { return e.health.flushError() }

// MemTableBytes returns the total size of the memtables.
func (e *Engine) MemTableBytes() uint64 { return e.pebbleMetrics.newest(e).MemTable.Size }

// Flushes returns the number of flushes since Open. If it has changed, FlushedApplied may have
// advanced.
func (e *Engine) Flushes() int64 { return e.health.flushes.Load() }

// Metrics holds store statistics for monitoring and backpressure.
type Metrics struct {
	MemTableBytes       uint64
	DiskBytes           uint64
	BlobBytes           uint64 // included in DiskBytes
	L0Sublevels         int
	ReadAmplification   int
	CompactionDebtBytes uint64
	Flushes             int64
	Compactions         int64
	CacheHits           int64
	CacheMisses         int64
	VersionCacheHits    int64 // keys read from the version cache
	VersionCacheMisses  int64
	OpenIterators       int64
	WriteStalls         int64
	Writes              int64 // rows that batches have set or deleted

	TombstoneCache Lookups // long runs of tombstones that scans skipped or read
	LockCache      Lookups // lookups of locks that the resolving batch did not write itself
	CountCache     Lookups // counts of the keys in a span

	FlushedBytes, CompactedBytes uint64 // written to files since Open
}

// Metrics returns the store's current metrics.
func (e *Engine) Metrics() Metrics {
	m := e.pebbleMetrics.newest(e)
	hits, misses := e.versionCache.hits.Load(), e.versionCache.misses.Load()
	var flushed, compacted uint64
	for i := range m.Levels {
		flushed += m.Levels[i].TableBytesFlushed + m.Levels[i].BlobBytesFlushed
		compacted += m.Levels[i].TableBytesCompacted + m.Levels[i].BlobBytesCompacted
	}
	// Pebble's count of local blob files omits those that it found at startup (v2.1.7).
	disk := m.DiskSpaceUsage() - m.BlobFiles.Local.LiveSize + m.BlobFiles.LiveSize
	return Metrics{
		FlushedBytes:        flushed,
		CompactedBytes:      compacted,
		MemTableBytes:       m.MemTable.Size,
		DiskBytes:           disk,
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
		OpenIterators:       m.TableIters,
		WriteStalls:         e.health.stalls.Load(),
		Writes:              e.health.writes.Load(),
		TombstoneCache:      e.versionCache.dead.lookups.load(),
		LockCache:           e.recent.lookups.load(),
		CountCache:          e.versionCache.counts.lookups.load(),
	}
}

// DiskBytes estimates the disk usage of the versions in s. It attributes blob files to the span in
// proportion to its share of the sstable bytes of all versions.
func (e *Engine) DiskBytes(s kv.Span) (uint64, error) {
	return e.diskBytes(spanBounds(kindData, s))
}

func (e *Engine) diskBytes(lo, hi []byte) (uint64, error) {
	n, err := e.tableBytes(lo, hi)
	blobs := e.pebbleMetrics.newest(e).BlobFiles.LiveSize
	if err != nil || n == 0 || blobs == 0 {
		return n, err
	}
	all, err := e.tableBytes(spanBounds(kindData, kv.Span{}))
	return n + uint64(float64(blobs)*float64(n)/float64(max(all, n))), err
}

func wrapFatal(format string, args ...any) string {
	return "fatal storage engine error: " + fmt.Sprintf(format, args...)
}
