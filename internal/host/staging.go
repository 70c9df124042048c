package host

import (
	"time"

	"github.com/kvd-db/kvd/internal/fairqueue"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// staging is a large log append that is being written into the next segment in the background,
// while the log writer serves the other partitions (rule S15).
type staging struct {
	work   diskWork
	staged *wal.Staged
	filled chan struct{} // closed once the background write of the data has finished
}

// classify returns what an item of the log writer's queue must wait for, and its partition. A
// request to delete old segments waits for all earlier appends, because one of them may have moved
// a partition's state out of those segments.
func (d *disk) classify(w diskWork) (fairqueue.Kind, kv.PartitionID) {
	switch {
	case w.release != 0:
		return fairqueue.Ordered, 0
	case w.append == nil:
		return fairqueue.Small, 0
	}
	return w.append.Order(d.log.WorthStaging(&w.append.Log) && d.syncsAreCheap(w.bytes()))
}

// stagingSyncs is how many more syncs the writer needs for a staged append than for an ordinary one.
const stagingSyncs = 4

// syncsAreCheap reports whether the extra syncs of staging would block the writer for less time
// than writing that many bytes itself.
func (d *disk) syncsAreCheap(bytes int64) bool {
	return stagingSyncs*d.health.syncTime < time.Duration(bytes)*time.Second/bytesPerSecond
}

// advance completes the large append once its background write has finished, writes the work that
// waited for it, and starts the next large append. If drain is set, it blocks until no large append
// is left. It returns false if the disk has failed.
func (d *disk) advance(drain bool) bool {
	defer func() { d.held.Store(d.line.Bytes()) }()
	for d.line.Busy() {
		w, ok := d.line.Start()
		if ok {
			d.stage(w)
		}
		s := &d.staging
		if !drain && !isClosed(s.filled) {
			return true
		}
		<-s.filled
		throughput := d.health.pace
		positions, err := d.write(1, s.work.bytes(), true, func() ([][]wal.Position, error) {
			return d.log.WriteStaged(s.staged)
		})
		d.health.pace = throughput // only the headers were timed
		if !d.written([]*replication.Append{s.work.append}, positions, err) {
			return false
		}
		*s = staging{}
		ok = d.doInBatches(d.line.Finish())
		if !ok {
			return false
		}
	}
	return true
}

// doInBatches writes work that has accumulated in the line, in batches no larger than those that
// the queue hands out.
func (d *disk) doInBatches(work []diskWork) bool {
	for len(work) > 0 {
		n, bytes := 1, work[0].bytes()
		for ; n < len(work) && bytes+work[n].bytes() <= d.work.max; n++ {
			bytes += work[n].bytes()
		}
		ok := d.do(work[:n])
		if !ok {
			return false
		}
		work = work[n:]
	}
	return true
}

func (d *disk) stage(w diskWork) {
	s := staging{work: w, staged: d.log.Stage(&w.append.Log), filled: make(chan struct{})}
	d.staging = s
	d.group.Go(func() {
		s.staged.Fill(commitPacer(d.pacing, d.end).Pause)
		close(s.filled)
		d.work.put(diskWork{}) // an empty item wakes the log writer
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// load returns the bytes that are queued for the log or being written.
func (d *disk) load() int64 { return d.work.load() + d.held.Load() }
