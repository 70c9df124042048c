package mvcc

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// Background describes to Options.Pace a unit of background work that may be slowed down: one
// output file of a flush or compaction, or one call of Measure.
type Background struct {
	Flush bool // false for a compaction, a blob file rewrite or a call of Measure
	// Share returns the minimum share of a CPU, in (0, 1], that the work needs for the store to
	// keep up. At 1 the work must not pause. Share is cheap, except that a few calls per second
	// take tens of microseconds. It holds the store's locks only briefly.
	Share func(now kv.Instant) float64
	// Ended is closed when the store closes. Any pause must then end.
	Ended <-chan struct{}
	// Deferrable reports whether only the store itself depends on the work at present. It is nil for
	// Measure, whose caller waits.
	Deferrable func() bool
}

// These constants determine the minimum CPU shares, which matter only while the CPUs are contended.
const (
	shareCheckInterval = 250 * time.Millisecond

	// flushShare is the share of a CPU at which flushing a memtable of the default size takes four
	// to five seconds; two busy CPUs take ten seconds to fill the next. Two memtables, one flushing
	// and one filling, are normal. With a third the flush is behind, and with a fifth all writes
	// would stall (see memTablesQueuedMax).
	flushShare        = 0.1
	flushBehindTables = 2.5 // flushes stop pausing once all memtables total this many full ones

	// measureShare is the share of a CPU for Measure.
	measureShare = 0.03

	// compactionShare is the minimum share of a CPU for a compaction: half of what compactions need
	// in the long term when puts saturate two CPUs. If compactions fall behind, L0 grows beyond its
	// compaction threshold. The share then rises with each sublevel, because every read searches
	// all sublevels.
	compactionShare    = 0.03
	l0SublevelsHealthy = l0SublevelsCompacted
	l0SublevelsBehind  = 3 * l0SublevelsCompacted
	// The share also rises with compaction debt, which shows that the levels below L0 are behind
	// and eventually makes L0 grow. A debt of a few GB is normal with four sublevels in a 100 GB
	// store.
	debtBytesHealthy = 2 << 30
	debtSizePart     = 8 // an eighth of the store's size is added to debtBytesHealthy
	debtTimesWorst   = 4 // multiple of the healthy compaction debt at which compactions stop pausing
)

// pace holds the pacing state for the flushes and compactions of one store.
type pace struct {
	begin     func(Background) func() // Options.Pace; nil disables pacing
	large     *writtenBytes           // bytes in large batches
	memTable  atomic.Uint64           // current size of a memtable in bytes
	ended     chan struct{}
	ending    atomic.Bool
	db        atomic.Pointer[pebble.DB] // nil while the store is opening
	waiters   atomic.Int64              // callers waiting for a flush or compaction
	checkedAt atomic.Int64              // kv.Instant of the last metrics refresh; 0 means never

	// Pebble's metrics as of checkedAt.
	queuedBytes atomic.Uint64 // total memtable size
	sublevels   atomic.Int64  // L0 sublevels
	debtBytes   atomic.Uint64
	tableBytes  atomic.Uint64
}

func newPace(o *Options, h *health) *pace {
	p := &pace{begin: o.Pace, large: &h.large, ended: make(chan struct{})}
	p.memTable.Store(uint64(o.MemTableBytes))
	if o.Deterministic {
		p.begin = nil
	}
	return p
}

// end interrupts all pauses and disables pacing permanently.
func (p *pace) end() {
	already := p.ending.Swap(true)
	if !already {
		close(p.ended)
	}
}

// suspendPacing disables pacing until done is called. Callers use it while they wait for a flush or
// compaction.
func (p *pace) suspendPacing() (done func()) {
	p.waiters.Add(1)
	return func() { p.waiters.Add(-1) }
}

// deferrable reports whether no large batch is unflushed. The next one may be waiting for that flush,
// and for those before it.
func (p *pace) deferrable() bool { return p.large.unflushed() == 0 }

func (p *pace) flushShare(now kv.Instant) float64 {
	if p.urgent(now) {
		return 1
	}
	// A large batch alone can fill several memtables. The flush is not behind because of it, since
	// the next large batch waits (see Engine.waitForCapacity).
	queued := p.queuedBytes.Load()
	return flushShareFor(queued-min(queued, uint64(p.large.unflushed())), p.memTable.Load())
}

func (p *pace) compactionShare(now kv.Instant) float64 {
	if p.urgent(now) {
		return 1
	}
	return compactionShareFor(p.sublevels.Load(), p.debtBytes.Load(), p.tableBytes.Load())
}

// urgent reports whether background work must run without pauses. If not, it refreshes the cached
// metrics when they are older than shareCheckInterval.
func (p *pace) urgent(now kv.Instant) bool {
	db := p.db.Load()
	if db == nil || p.waiters.Load() > 0 || p.ending.Load() {
		return true
	}
	last := p.checkedAt.Load()
	if last != 0 && time.Duration(int64(now)-last) < shareCheckInterval {
		return false
	}
	claimed := p.checkedAt.CompareAndSwap(last, int64(now))
	if !claimed {
		return false
	}
	m := db.Metrics()
	p.queuedBytes.Store(m.MemTable.Size)
	p.sublevels.Store(int64(m.Levels[0].Sublevels))
	p.debtBytes.Store(m.Compact.EstimatedDebt)
	total := m.Total()
	p.tableBytes.Store(uint64(total.TablesSize))
	return false
}

// flushShareFor returns the minimum CPU share of a flush, given the total size of all memtables and
// the size of a full memtable.
func flushShareFor(queued, memTable uint64) float64 {
	if flushBehind(queued, memTable) {
		return 1
	}
	return flushShare
}

func flushBehind(queued, memTable uint64) bool {
	return float64(queued) >= flushBehindTables*float64(memTable)
}

// compactionShareFor returns the minimum CPU share of each compaction, given the number of L0
// sublevels, the compaction debt and the total sstable size.
func compactionShareFor(sublevels int64, debt, tables uint64) float64 {
	well := debtBytesHealthy + float64(tables)/debtSizePart
	behind := max(
		between(float64(sublevels), l0SublevelsHealthy, l0SublevelsBehind),
		between(float64(debt), well, debtTimesWorst*well),
	)
	return compactionShare + (1-compactionShare)*behind
}

// PressureMax is the highest result of Pressure.
const PressureMax = 7

// sublevelsPerPressure puts PressureMax at 40 sublevels, far below the stall at l0SublevelsMax.
const sublevelsPerPressure = 4

// Pressure returns how far compactions are behind although they no longer pause, from 0 to PressureMax.
// The caller should slow down writers accordingly. It may be called concurrently with Close.
func (e *Engine) Pressure() int {
	sublevels := int(e.pebbleMetrics.newest(e).Levels[0].Sublevels)
	return min(max(sublevels-l0SublevelsBehind, 0)/sublevelsPerPressure, PressureMax)
}

// between returns 0 if x <= well and 1 if x >= behind, and interpolates linearly in between.
func between(x, well, behind float64) float64 {
	return min(1, max(0, (x-well)/(behind-well)))
}

// pacedFile wraps an output file of a flush or compaction and may pause after each block. Pebble
// passes blocks to the writing goroutine through an unbuffered channel (v2.1.7,
// sstable/colblk_writer.go and sstable/blob/blob.go), and neither goroutine holds a lock at that
// point. Pausing the write therefore pauses the whole job after it has built one more block.
type pacedFile struct {
	vfs.File
	rest func()
}

// Write pauses after every pauseBytes. A large value is a single block, and one pause would not make
// up for the time that it took to build.
func (f pacedFile) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		piece := b[n:]
		// Leave no short remainder, because a blobFile treats a short write as its last one.
		if len(piece) >= 2*pauseBytes {
			piece = piece[:pauseBytes]
		}
		var m int
		m, err = f.File.Write(piece)
		n += m
		f.rest()
	}
	return n, err
}

// paced wraps f in a pacedFile if Pebble's write category is one that is paced.
func (p *pace) paced(f vfs.File, category vfs.DiskWriteCategory) vfs.File {
	if p.begin == nil {
		return f
	}
	switch category {
	case categoryFlush:
		flush := Background{Flush: true, Share: p.flushShare, Ended: p.ended, Deferrable: p.deferrable}
		return pacedFile{f, p.begin(flush)}
	case categoryCompaction, categoryBlobRewrite:
		return pacedFile{f, p.begin(Background{Share: p.compactionShare, Ended: p.ended, Deferrable: p.deferrable})}
	}
	return f
}

// measuring returns the function that a measurement calls periodically to pause, or nil if pacing
// is disabled.
func (p *pace) measuring() (rest func()) {
	if p.begin == nil {
		return nil
	}
	return p.begin(Background{Share: func(kv.Instant) float64 { return measureShare }, Ended: p.ended})
}

// Pebble's disk write categories (v2.1.7, compaction.go: getDiskWriteCategoryForCompaction).
const (
	categoryFlush       = vfs.DiskWriteCategory("pebble-memtable-flush")
	categoryCompaction  = vfs.DiskWriteCategory("pebble-compaction")
	categoryBlobRewrite = vfs.DiskWriteCategory("pebble-blob-file-rewrite")
)
