package mvcc

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/resource/sizing"
)

// growth keeps the memtables and the block cache of a small store below their limits (rule M8).
// Pebble's options are fixed while it is open, so growth flushes memtables early, and reserves the
// part of the cache that is not to be used. Each read of Pebble's metrics updates the sizes.
type growth struct {
	opts *Options
	keys *keyCounts
	pace *pace

	added    atomic.Int64 // versions written minus versions collected, since Open
	excess   atomic.Int64 // bytes by which the versions written since Open exceed inlineBytesMin, in sum
	loaded   atomic.Int64 // bytes of the blocks that requests have loaded into the cache
	weight   atomic.Int64
	memTable atomic.Int64 // never decreases, because Pebble's memtables do not shrink
	limited  atomic.Bool  // a part of the block cache is withheld

	mu       sync.Mutex
	cache    *pebble.Cache
	withheld int64  // bytes of the cache that blocks may not use yet
	lent     int64  // bytes of the cache that hold the backlogs of feeds
	release  func() // ends the reservation of those bytes; nil if there is none
}

// grown is the contribution of one batch to the counters of the same names in growth.
type grown struct{ added, excess int64 }

func (x *grown) write(stored []byte) {
	x.added++
	x.excess += int64(len(stored) - inlineBytesMin)
}

func (g *growth) add(x grown) {
	g.added.Add(x.added)
	g.excess.Add(x.excess)
}

// Weight returns the size of the store's files, or a KiB for each version if that is more. The memory
// of a node grows with it. Weight never blocks.
func (e *Engine) Weight() int64 { return e.growth.weight.Load() }

// observe adapts the sizes to Pebble's metrics. Calls must not be concurrent.
func (g *growth) observe(m *pebble.Metrics) {
	blobs := int64(m.BlobFiles.LiveSize)
	files := m.Total().TablesSize + blobs
	// The replicas' counters lag behind a load, and added lacks the versions of earlier runs.
	weight := sizing.Weight(files, max(g.keys.sum.Load(), g.added.Load()))
	g.weight.Store(weight)
	if g.opts.GrowMemTables {
		flushWeight := sizing.FlushWeight(weight, blobs, g.excess.Load() < -shortBytesMin)
		size := max(g.memTable.Load(), sizing.MemTable(flushWeight, int64(g.opts.MemTableBytes)))
		if m.MemTable.Count == 1 { // a large batch may have made Pebble allocate more
			size = max(size, int64(m.MemTable.Size))
		}
		g.memTable.Store(size)
		g.pace.memTable.Store(uint64(size))
	}
	if !g.opts.GrowBlockCache {
		return
	}
	withheld, limit := int64(0), g.opts.blockCacheBytes()
	if blocks := sizing.BlocksInUse(weight, g.loaded.Load(), limit); blocks < limit {
		// Pebble charges its memtables to the cache, so they must not be withheld as well.
		memTables := max(int64(m.MemTable.Size+m.MemTable.ZombieSize), 2*g.memTable.Load())
		withheld = max(g.opts.pebbleCacheBytes()-blocks-memTables, 0)
	}
	g.limited.Store(withheld > 0)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reserve(withheld, g.lent)
}

// lend takes bytes from the block cache until release is called. It takes the withheld part first.
func (g *growth) lend(bytes int) (release func()) {
	change := func(by int) {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.reserve(g.withheld, g.lent+int64(by))
	}
	change(bytes)
	return func() { change(-bytes) }
}

// reserve replaces the reservation in Pebble's cache. g.mu must be held.
func (g *growth) reserve(withheld, lent int64) {
	// The reservation is the larger of the two and not their sum, because backlogs first use the
	// memory that is withheld from the blocks anyway.
	before, after := max(g.withheld, g.lent), max(withheld, lent)
	g.withheld = withheld
	g.lent = lent
	if after == before {
		return
	}
	if g.release != nil {
		g.release() // first, because both reservations together would evict every block
	}
	g.release = g.cache.Reserve(int(after))
}

// flushBytes returns how many bytes a memtable may receive, or 0 if it may fill up. Pebble doubles the
// size of its next memtable unless the last one was flushed before it was half full.
func (g *growth) flushBytes() int64 {
	size := g.memTable.Load()
	if size >= int64(g.opts.MemTableBytes) {
		return 0
	}
	return size/2 - size/32 // the rest is for the batches of other appliers
}

// flushBefore starts a flush if a batch of the given size would make the memtables grow. A batch
// that is too large by itself does so in any case.
func (e *Engine) flushBefore(bytes int) error {
	most, held := e.growth.flushBytes(), e.unflushed.bytes.Load()
	if int64(bytes) > most || held+int64(bytes) <= most {
		return nil
	}
	err := e.FlushAsync()
	e.pebbleMetrics.begin(e)
	return err
}

// shortBytesMin is the deficit of growth.excess from which a store counts as one of short values. It
// takes tens of thousands of them, so that a few after a restart do not enlarge the memtables for good.
const shortBytesMin = 16 << 20

// inlineBytesMin is the average size of the values from which a small store keeps old versions inline.
const inlineBytesMin = 512

// inlineOldVersions extends a policy, so that a small store of long values writes no value blocks.
// Pebble moves the values of old versions into such blocks, which speeds up scans. But it holds 32 KiB
// for each block until the sstable is complete, which can be several times the size of a small store.
func (g *growth) inlineOldVersions(policyAt pebble.SpanPolicyFunc) pebble.SpanPolicyFunc {
	return func(start []byte) (pebble.SpanPolicy, []byte, error) {
		policy, end, err := policyAt(start)
		if g.flushBytes() > 0 && g.excess.Load() > 0 {
			policy.DisableValueSeparationBySuffix = true
		}
		return policy, end, err
	}
}

// loadedStepBytes is how many bytes requests load between two enlargements of the block cache.
const loadedStepBytes = 1 << 20

// closeIterator closes an iterator of r, and counts the blocks that it has loaded for a request. Any
// error of the iterator was already returned by the call that caused it.
func (r *Reader) closeIterator(it *pebble.Iterator) {
	if g := &r.e.growth; !r.background && g.limited.Load() {
		stats := it.Stats()
		bytes := loadedBytes(&stats.InternalStats, r.e.opts.BlockBytes)
		total := g.loaded.Add(bytes)
		if total/loadedStepBytes != (total-bytes)/loadedStepBytes {
			r.e.pebbleMetrics.begin(r.e)
		}
	}
	_ = it.Close()
}

// loadedBytes estimates the memory of the blocks that an iterator did not find in the cache. Pebble
// counts their compressed size, which may be far less.
func loadedBytes(s *pebble.InternalIteratorStats, blockBytes int) int64 {
	missed := s.BlockBytes - s.BlockBytesInCache
	if missed == 0 {
		return 0
	}
	read := s.KeyBytes + s.ValueBytes + s.SeparatedPointValue.ValueBytesFetched
	return max(int64(missed), int64(blockBytes), int64(float64(read)*float64(missed)/float64(s.BlockBytes)))
}
