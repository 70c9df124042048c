package host

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/fairqueue"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/replication"
)

// diskBatchBytesMax limits the size of one log write, unless a single append is larger. The log
// accepts at most wal.BatchBytesMax at once, and no append is acknowledged until the whole write is
// synced.
const diskBatchBytesMax = 32 << 20

// disk is the only writer of the log. It performs group commit: everything that is queued during
// one sync becomes the next batch, with one write and one sync.
type disk struct {
	log       *wal.Log
	pacing    *pace.Controller
	work      *queue[diskWork]
	stored    func(stored)
	low       *node.LowWater       // oldest segment that each loop still needs
	grew      func(segment uint64) // reports a new log segment; may be nil
	report    func(full bool)      // notifies the node that the disk is or is no longer full
	fail      func(error)
	logger    hclog.Logger
	probeFile wal.File
	lull      lull
	advanced  chan struct{} // signals a completed log write; capacity 1

	line    fairqueue.Line[diskWork]
	staging staging
	held    atomic.Int64 // size of the work queued in line

	removing sync.Mutex // serializes the removal of released segments

	health  diskHealth
	metrics *diskMetrics
	end     chan struct{}
	group   sync.WaitGroup
}

// diskWork is one item in the log writer's queue. At most one of append, release and probe is set;
// an empty item only wakes the writer.
type diskWork struct {
	append  *replication.Append
	release uint64 // oldest log segment that the event loop still needs
	loop    int
	probe   bool
}

// bytes estimates how much the item adds to a log write.
func (w diskWork) bytes() (n int64) {
	if w.append == nil {
		return 0
	}
	const each = 64 // upper bound on the overhead of an entry or append
	for i := range w.append.Log.Entries {
		n += each + int64(len(w.append.Log.Entries[i].Data))
	}
	return n + each
}

// severalCommands reports whether the item appends the commands of more than one request.
func (w diskWork) severalCommands() bool {
	if w.append == nil {
		return false
	}
	entries := w.append.Log.Entries
	return len(entries) > 1 || len(entries) == 1 && command.Several(entries[0].Data)
}

func startDisk(d *disk, probePath string) error {
	f, err := wal.OSFS{}.Create(probePath) // synced like the log, so the latencies are comparable
	if err != nil {
		return kv.Errorf(kv.Internal, "cannot open %s: %v", probePath, err)
	}
	setDefault(&d.health.retry, reserveRetry)
	if d.low == nil {
		d.low = node.NewLowWater(1)
	}
	d.probeFile = f
	d.work = newSizedQueue(diskWork.bytes, diskBatchBytesMax)
	d.end = make(chan struct{})
	d.line = fairqueue.Line[diskWork]{Classify: d.classify, Size: diskWork.bytes}
	d.advanced = make(chan struct{}, 1)
	d.health.started = time.Now()
	d.group.Go(d.run)
	d.group.Go(d.watch)
	d.group.Go(d.prepare)
	return nil
}

// close writes the queued work and waits for the disk's goroutines to exit.
func (d *disk) close() {
	d.work.close()
	close(d.end)
	d.group.Wait()
	_ = d.probeFile.Close()
}

func (d *disk) run() {
	var buf []diskWork
	several := false // the last batch had several items or commands, so writers are concurrent
	for {
		work, ok := d.work.take(buf)
		if !ok {
			d.advance(true)
			return
		}
		if several {
			// Yield so that runnable writers can add to this batch, which raised put throughput by
			// 10 to 21%. Yielding before sends, replies or loop iterations, or spacing out syncs,
			// gave no gain. Goroutines go first, since the sync holds their processor for a while.
			d.pacing.YieldForBatch()
			pace.Yield()
			work = d.work.takeMore(work)
		}
		several = len(work) > 1 || work[0].severalCommands()
		ok = d.do(d.line.Admit(work))
		if !ok {
			return
		}
		ok = d.advance(false)
		if !ok {
			return
		}
		clear(work)
		buf = work[:0]
	}
}

// do executes a batch of work. It returns false if the disk has failed.
func (d *disk) do(work []diskWork) bool {
	batch, appends, sync := make([]wal.Append, 0, len(work)), make([]*replication.Append, 0, len(work)), false
	var release uint64
	var bytes int64
	probe := false
	for _, w := range work {
		bytes += w.bytes()
		switch {
		case w.append != nil:
			batch, appends = append(batch, w.append.Log), append(appends, w.append)
			sync = sync || w.append.Sync
		case w.release != 0:
			release = max(release, d.low.Raise(w.loop, w.release))
		case w.probe:
			probe = true
		}
	}
	if len(batch) > 0 {
		positions, err := d.write(len(batch), bytes, sync, func() ([][]wal.Position, error) {
			return d.log.Write(batch, sync)
		})
		if !d.written(appends, positions, err) {
			return false
		}
	}
	if release != 0 {
		// This follows the write, whose appends may move a partition's state out of the segments
		// that are released.
		ok := d.release(release)
		if !ok {
			return false
		}
	}
	// A synced write has just measured the disk, and replaces the probe.
	if probe && !sync {
		return d.probe()
	}
	return true
}

// written reports the result of a write. It returns false if the writer must stop, because the disk
// has failed or because the node is stopping while the disk is full.
func (d *disk) written(appends []*replication.Append, positions [][]wal.Position, err error) bool {
	if err != nil {
		d.fail(err)
	}
	if positions == nil {
		return false
	}
	d.lull.wrote(appends)
	select {
	case d.advanced <- struct{}{}:
	default:
	}
	d.stored(stored{appends: appends, positions: positions})
	d.reportGrowth(newestSegment(positions))
	return true
}

// reportGrowth notifies the loops if the log has advanced to a new segment.
func (d *disk) reportGrowth(segment uint64) {
	if d.grew != nil && segment > d.health.segment {
		d.health.segment = segment
		d.grew(segment)
	}
}

// write writes a batch, and retries for as long as the disk is full. It returns nil, nil if the
// disk is closed in the meantime.
func (d *disk) write(
	appends int, bytes int64, sync bool, write func() ([][]wal.Position, error),
) ([][]wal.Position, error) {
	for {
		w := d.health.begin(bytes)
		positions, err := write()
		took := d.health.end(w, sync && err == nil)
		switch {
		case err == nil:
			d.metrics.wrote(appends, sync, took)
			return positions, nil
		case kv.KindOf(err) != kv.DiskFull:
			return nil, err
		}
		d.becameFull(err)
		select {
		case <-d.end:
			return nil, nil
		case <-time.After(fullRetry):
		}
	}
}

// becameFull reports a full disk and deletes the reserve file. The freed space lets the node
// transfer its leaderships (rule S7).
func (d *disk) becameFull(err error) {
	d.health.fullAt.Store(int64(d.health.now()))
	already := d.health.full.Swap(true)
	if !already {
		d.logger.Error("disk full; transferring leaderships and refusing writes until space is available", "error", err)
		d.report(true)
	}
	if released, err := d.log.ReleaseReserve(); err != nil {
		d.logger.Error("failed to release the disk reserve", "error", err)
	} else if released {
		d.logger.Warn("disk reserve released")
	}
}

// release releases old segments. Their files are removed in the background, so that appends do not
// wait for the filesystem to free them.
func (d *disk) release(segment uint64) bool {
	switch remove, err := d.log.ReleaseBefore(segment); {
	case err == nil:
		d.group.Go(func() {
			d.removing.Lock()
			defer d.removing.Unlock()
			if err := remove(); err != nil {
				d.fail(err)
			}
		})
	case kv.KindOf(err) == kv.DiskFull:
		d.becameFull(err) // deleting old segments is retried with the next segment
	default:
		d.fail(err)
		return false
	}
	return true
}

// probe writes and syncs the probe file to check the disk while the log is idle. It returns false
// if the sync failed.
func (d *disk) probe() bool {
	w := d.health.begin(0)
	var err error
	if _, werr := d.probeFile.WriteAt([]byte(time.Now().UTC().Format(time.RFC3339Nano)+"\n"), 0); werr == nil {
		err = d.probeFile.Sync()
	}
	d.health.end(w, err == nil)
	if err != nil {
		d.fail(kv.Errorf(kv.Internal,
			"failed to sync the file %q in the data directory: %v; the disk is unreliable, replace it",
			datadir.ProbeName, err))
	}
	return err == nil
}

// prepare creates a zero-filled segment before the log needs it, and recreates the reserve file
// once space is available again.
func (d *disk) prepare() {
	const prepareEvery = 100 * time.Millisecond
	ready := uint64(0) // log segment for which the next one is already prepared
	for {
		if s := d.log.Stats().Segment; s != ready {
			if err := d.log.PrepareNext(); err == nil {
				ready = s
			} else if kv.KindOf(err) != kv.DiskFull {
				d.logger.Error("failed to prepare a log segment", "error", err)
			}
		}
		if d.health.full.Load() && d.health.now()-time.Duration(d.health.fullAt.Load()) > d.health.retry {
			d.health.fullAt.Store(int64(d.health.now()))
			if d.log.RestoreReserve() == nil {
				d.health.full.Store(false)
				d.report(false)
				d.logger.Info("disk space available again")
			}
		}
		if !d.lull.wait(d.end, prepareEvery) {
			return
		}
	}
}
