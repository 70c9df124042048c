package mvcc

import (
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/kv"
)

// Default values for Options, in bytes.
const (
	CacheBytesDefault    = 256 << 20
	MemTableBytesDefault = 64 << 20
	// BlobValueBytesDefault is the minimum size of a value that is stored in a blob file.
	BlobValueBytesDefault = 2 << 10
)

// Logger receives Pebble's log messages. Fatalf is called on an unrecoverable error, such as a
// failed sync of the manifest, and must not return.
type Logger interface {
	Infof(format string, args ...any)
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Options configures a store. The zero value of a field selects its default.
type Options struct {
	Dir           string
	FS            FS    // nil means the operating system's filesystem
	CacheBytes    int64 // sum of the version and block caches
	MemTableBytes int
	// GrowMemTables and GrowBlockCache make a small store use only a part of MemTableBytes and of the
	// block cache. A deterministic store ignores them.
	GrowMemTables, GrowBlockCache bool
	// BlobValueBytes is the minimum size of a value that is stored in a blob file. A negative value
	// disables value separation.
	BlobValueBytes int
	// BlockBytes is the target size of an sstable data block, the unit of reads and checksums.
	BlockBytes int
	FilesMax   int // maximum number of open sstables; 0 means Pebble's default, 1000
	// CompactionBytes is the free disk space that one compaction may assume. Target file sizes are
	// reduced to fit. Zero means no limit.
	CompactionBytes int64
	// Deterministic keeps Pebble's background work from affecting any result, for the simulator.
	// Automatic compactions are disabled. The store flushes only within Flush, or within Commit
	// when the memtable fills up, and compacts after every few flushes.
	Deterministic bool
	// Interleave lets the simulator run other work in the middle of a read or a commit. It has an
	// effect only in test builds.
	Interleave interleave.Hook
	// Pace is called for each file that a flush or compaction writes, and for each Measure. The
	// returned function is called after each block, by one goroutine at a time, and may sleep. A
	// nil Pace disables pacing. A deterministic store ignores Pace.
	Pace   func(Background) (rest func())
	Logger Logger // nil discards messages and panics in Fatalf
	// Waits, if not nil, is called with true when the store starts to wait for disk space and with
	// false when it resumes. It may be called during Open.
	Waits func(forSpace bool)

	tune        func(*pebble.Options) // lets tests use unrealistically small blocks and sstables
	listedFirst int                   // lets tests lower the constant of this name
	// Track, if set, learns which files the store needs. It is called with true once a file exists,
	// and with false before the store removes it. Calls may be concurrent.
	Track func(path string, needed bool)
}

func (o *Options) setDefaults() {
	if o.CacheBytes == 0 {
		o.CacheBytes = CacheBytesDefault
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = MemTableBytesDefault
	}
	if o.BlobValueBytes == 0 {
		o.BlobValueBytes = BlobValueBytesDefault
	}
	if o.BlockBytes == 0 {
		o.BlockBytes = dataBlockBytes
	}
	if o.listedFirst == 0 {
		o.listedFirst = listedFirst
	}
	if o.Deterministic {
		o.GrowMemTables = false
		o.GrowBlockCache = false
	}
	if o.FS == nil {
		o.FS = privateFS{vfs.Default}
	}
	if o.Logger == nil {
		o.Logger = silentLogger{}
	}
}

// versionCacheBytes returns the share of CacheBytes that the version cache uses.
func (o *Options) versionCacheBytes() int64 { return sizing.Versions(o.CacheBytes) }

// blockCacheBytes returns the share of CacheBytes that holds Pebble's blocks.
func (o *Options) blockCacheBytes() int64 { return sizing.Blocks(o.CacheBytes) }

// pebbleCacheBytes returns the size of Pebble's cache. Pebble charges its memtables to that cache,
// and a busy store always has two: the mutable one, and one that is being flushed or kept for reuse.
// They are added, so that they do not take the blocks' share of CacheBytes. A deterministic store
// does without that, so that its reads reach the simulated disk and its faults.
func (o *Options) pebbleCacheBytes() int64 {
	if o.Deterministic {
		return o.blockCacheBytes()
	}
	return o.blockCacheBytes() + 2*int64(o.MemTableBytes)
}

// Pebble tuning parameters.
const (
	// A lookup that misses the cache reads, checks and allocates a whole block. Blocks of 4 KiB make scans
	// slower, and those of 32 KiB nearly double the cost of such a lookup (BenchmarkColdRead).
	dataBlockBytes = 8 << 10
	// An sstable's top index block has a key for each other index block, and Pebble caches no block that is
	// larger than a shard of its cache. This size keeps it near a sixteenth of a table of the longest keys.
	indexBlockBytes = 16 * kv.KeyBytesMax
	bloomBitsPerKey = 10
	// tableBytesMin is the minimum target file size. Pebble's default starts at 2 MiB and doubles
	// with each level. Values in blob files count toward the target, so a 2 MiB target produced
	// sstables of a few KiB, and compactions spent most of their time creating and syncing files.
	tableBytesMin = 16 << 20
	// tablesPerCompaction is the approximate number of sstables that one compaction rewrites.
	// Pebble lets an sstable overlap ten sstables of the next level.
	tablesPerCompaction = 16
	// memTablesQueuedMax is the number of full memtables at which writes stall (see
	// Engine.waitForCapacity).
	memTablesQueuedMax = 4
	// memTablesSlack is the number of memtables by which Pebble's own write stall threshold exceeds
	// memTablesQueuedMax. It leaves space for the writes and a flush request between two calls of
	// waitForCapacity. At Pebble's threshold, all operations that need its locks block for as long
	// as the disk is full.
	memTablesSlack = 4
	// l0SublevelsCompacted is the number of L0 sublevels that triggers a compaction. Fewer would rewrite
	// the next level more often, and more would slow down reads.
	l0SublevelsCompacted = 4
	// l0FilesCompacted is the number of L0 files that does so too, with memtables of the default size. Writes
	// in key order add no sublevels. Pebble's 500 files would leave gigabytes for the next random writes to
	// rewrite at once.
	l0FilesCompacted = 32
	// l0SublevelsMax is the number of L0 sublevels at which all writes of the node stall. It is
	// reached only if the disk cannot keep up with compactions for a long time. Reads slow down
	// earlier.
	l0SublevelsMax = 256
	// flushDeleteRangeDelay limits how long a range deletion stays in a memtable, where it delays
	// reclaiming space. Each garbage collection of a revisioned keyspace deletes a range of change
	// lists, so the delay must let a busy node fill its memtable first. The node flushes the deletion
	// of a replica at once.
	flushDeleteRangeDelay = time.Minute
	// blobDepthMax is the maximum blob reference depth: the number of blob files over which the
	// values of neighboring keys may be spread before a compaction rewrites them. Each flush adds
	// one. The limit is high because a block holds few values, so scans gain little from locality.
	blobDepthMax = 64
	// Pebble rewrites blob files while more than blobGarbageRatio of their total size is garbage.
	// It skips files younger than blobRewriteAge, because more of their values may soon become
	// garbage.
	blobRewriteAge   = time.Minute
	blobGarbageRatio = 0.2
)

// pebbleFormat is Pebble's format major version. It is pinned so that upgrading Pebble does not
// raise it, which would prevent a rollback to the previous release. It may be raised only after the
// cluster version has been raised.
const pebbleFormat = pebble.FormatValueSeparation

// pebbleOptions returns the options for pebble.Open. The caller must release the block cache in
// them.
func (o *Options) pebbleOptions(h *health, pc *pace) *pebble.Options {
	h.waits = o.Waits
	workers := sizing.ForCPUs(cgroup.Procs())
	p := &pebble.Options{
		Cache:                       pebble.NewCache(o.pebbleCacheBytes()),
		Comparer:                    &comparer,
		FormatMajorVersion:          pebbleFormat,
		DisableWAL:                  true,
		MemTableSize:                uint64(o.MemTableBytes),
		MemTableStopWritesThreshold: memTablesQueuedMax + memTablesSlack,
		L0StopWritesThreshold:       2 * l0SublevelsMax,
		BlockPropertyCollectors:     blockProperties,
		FlushDelayDeleteRange:       flushDeleteRangeDelay,
		CompactionConcurrencyRange:  func() (int, int) { return workers.Compactions, workers.CompactionsMax },
		EventListener:               h.listener(o.Logger),
		Logger:                      o.Logger,
		MaxOpenFiles:                o.FilesMax,
		FS:                          fullDiskFS{checkedFS{markerFS{o.FS}, h}, h, pc},
	}
	for i := range p.Levels {
		p.Levels[i].BlockSize = o.BlockBytes
		p.Levels[i].IndexBlockSize = indexBlockBytes
		p.Levels[i].FilterPolicy = bloom.FilterPolicy(bloomBitsPerKey)
		p.TargetFileSizes[i] = max(tableBytesMin, int64(2<<20)<<i)
		if o.CompactionBytes > 0 {
			p.TargetFileSizes[i] = min(p.TargetFileSizes[i], max(o.CompactionBytes/tablesPerCompaction, 256<<10))
		}
	}
	o.sizeLevels(p)
	p.Experimental.L0CompactionConcurrency = l0SublevelsCompacted // one more compaction for this many sublevels
	// Without Pebble's WAL, an ingestion that is queued as a flushable would be lost in a crash.
	// Rule 50 requires an ingested snapshot to be durable on return.
	p.Experimental.DisableIngestAsFlushable = func() bool { return true }
	p.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{
			Enabled:               o.BlobValueBytes > 0,
			MinimumSize:           max(o.BlobValueBytes, tombstoneBytesMax+1),
			MaxBlobReferenceDepth: blobDepthMax,
			RewriteMinimumAge:     blobRewriteAge,
			TargetGarbageRatio:    blobGarbageRatio,
		}
	}
	if o.Deterministic {
		o.makeDeterministic(p, h)
	} else {
		p.Experimental.SpanPolicyFunc = cutAroundVersions
	}
	if o.tune != nil {
		o.tune(p)
	}
	p.EnsureDefaults()
	return p
}

// cutAroundVersions ends an sstable before the first version and after the last. Every flush has an
// applied index, which sorts before all versions, and most have deleted locks, which sort after
// them. A file that mixed them would overlap all older versions, and be compacted with them.
func cutAroundVersions(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	for _, kind := range [...]byte{kindData, kindLock} {
		if len(start) == 0 || start[0] < kind {
			return pebble.SpanPolicy{}, appendPrefix(nil, kind, nil), nil
		}
	}
	return pebble.SpanPolicy{}, nil, nil
}

// sizeLevels makes the level below L0 as large as the memtables that one compaction merges into it. If the
// disk may lack the space to rewrite both, Pebble's smaller defaults apply.
func (o *Options) sizeLevels(p *pebble.Options) {
	const baseBytesMin = 64 << 20 // Pebble's default
	p.L0CompactionFileThreshold = l0FilesCompacted * max(o.MemTableBytes/MemTableBytesDefault, 1)
	merged := l0SublevelsCompacted * int64(o.MemTableBytes)
	if o.CompactionBytes == 0 || o.CompactionBytes >= 2*merged {
		p.L0CompactionThreshold = 2 * l0SublevelsCompacted // Pebble counts each sublevel twice
		p.LBaseMaxBytes = max(merged, baseBytesMin)
	}
}

// makeDeterministic disables the Pebble features through which goroutine scheduling could affect
// results.
func (o *Options) makeDeterministic(p *pebble.Options, h *health) {
	h.barrier = newFlushBarrier()
	p.FS = steppedFS{checkedFS{markerFS{o.FS}, h}, h.barrier}
	p.DisableAutomaticCompactions = true
	p.CompactionConcurrencyRange = func() (int, int) { return 1, 1 }
	p.DisableTableStats = true
	p.FlushDelayDeleteRange = 0
	p.L0CompactionThreshold = 1 << 30
	p.L0StopWritesThreshold = 1 << 30 // otherwise writes stall, since no compaction ever starts
	p.MemTableStopWritesThreshold = 1 << 10
	p.Experimental.ReadSamplingMultiplier = -1
	p.Experimental.FileCacheShards = 1
}

type silentLogger struct{}

func (silentLogger) Infof(string, ...any)  {}
func (silentLogger) Errorf(string, ...any) {}
func (silentLogger) Fatalf(format string, args ...any) {
	panic(wrapFatal(format, args...))
}

// FS is the filesystem interface that a store uses.
type FS = vfs.FS

// MemFS is an in-memory filesystem that can simulate the loss of unsynced data.
type MemFS = vfs.MemFS

// NewMemFS returns an empty in-memory filesystem, for simulators and tests.
func NewMemFS() *MemFS { return vfs.NewCrashableMem() }

// CrashClone returns the contents of fs after a simulated power loss, which is exactly the synced
// data. The result is deterministic. fs remains usable, so the store on it can be abandoned later.
func CrashClone(fs *MemFS) *MemFS { return fs.CrashClone(vfs.CrashCloneCfg{}) }
