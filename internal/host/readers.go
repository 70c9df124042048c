package host

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/view"
)

const (
	readChunkMax = 64 // maximum number of short reads that share one engine view
	// readChunkTime is how long a chunk should take. Reads that wait for the disk are thus spread over many
	// workers, while those from memory share a worker's wakeup and its view.
	readChunkTime = time.Millisecond
)

// readers is the goroutine pool that reads the engine outside the event loops. It has six lanes:
//   - laneShort is for short reads. Its workers outnumber the CPUs, so that they can wait for the disk
//     together.
//   - laneLong is for long work that is not throttled: digests, and the span evaluations and
//     encodings of large commits, which hold latches.
//   - laneScan and laneListing are throttled, each to its own share.
//   - laneFeed is for feeds that are behind. They have the share of scans, but one read can take seconds.
//     A read of one timestamp's changes, by which a call finds a key's TTL, is a scan instead.
//   - laneLarge is for reads that began as short ones, but whose values exceed shortBytesMax. They
//     start again in this lane, where a pacer throttles them.
type readers struct {
	engine    *mvcc.Engine
	memory    *memory.Budget
	now       func() kv.Instant
	done      func([]readDone)
	comparer  *comparer
	pacing    *pace.Controller
	searching func(kv.PartitionID)             // called for each read that enters laneFeed
	reached   func(feedPosition, kv.Timestamp) // called with each view.Result.Reached that is set

	mu       sync.Mutex
	queues   [lanes][]readWork
	filled   [lanes]sync.Cond // signals work in a lane
	closed   bool
	readTime time.Duration   // moving average of a short read's duration
	ending   context.Context // canceled by close; interrupts sleeps and waits for memory
	end      context.CancelFunc
	group    sync.WaitGroup
}

type lane int

const (
	laneShort lane = iota
	laneLong
	laneScan
	laneListing
	laneFeed
	laneLarge
	lanes
)

// readWork is one task for a reader: either a digest, or a read and the request that it may respond
// to.
type readWork struct {
	read    *node.Read
	request *openRequest
	digest  *node.DigestTask
	at      kv.Instant // arrival time; set in the throttled lanes only
	charge  *memory.Charge
	credit  memory.Credited
	refused bool // the wait for memory timed out; the result holds the error
	waited  bool // the read has waited for memory
	large   bool // the read has outgrown laneShort
}

const (
	// unpacedFor is the age up to which a scan does not yield, so that one just above
	// view.ShortScanKeysMax takes hardly longer than one below.
	unpacedFor = 2 * time.Millisecond
	// overdueAfter is the age from which a scan or a listing is not throttled, so that it does not time out.
	overdueAfter = time.Second
)

func startReaders(r *readers) {
	for l := range lanes {
		r.filled[l].L = &r.mu
	}
	r.ending, r.end = context.WithCancel(context.Background())
	n := sizing.ForCPUs(cgroup.Procs())
	for l, workers := range map[lane]int{laneShort: n.DiskReaders, laneLong: n.Readers} {
		for range workers {
			w := &worker{lane: l}
			r.group.Go(func() { w.work(r) })
		}
	}
	classes := map[lane]pace.Class{
		laneScan:    pace.Scan,
		laneFeed:    pace.Scan,
		laneListing: pace.Listing,
		laneLarge:   pace.Listing,
	}
	for l, class := range classes {
		for range n.Readers {
			w := &worker{lane: l, pace: r.pacing.Pacer(class, r.ending.Done())}
			w.pace.Urgency = func(kv.Instant) float64 { return r.urgency(l, w.asked) }
			r.group.Go(func() { w.work(r) })
		}
	}
}

// Now returns the time by which leases are checked. It implements node.Read.Clock.
func (r *readers) Now() kv.Instant { return r.now() }

// urgency implements pace.Pacer.Urgency for a read that entered a lane at the given time. The
// result is a share of one CPU, so 1 lifts the throttling.
func (r *readers) urgency(l lane, asked kv.Instant) float64 {
	age := time.Duration(r.now() - asked)
	if l == laneScan && age < unpacedFor || l != laneLarge && age > overdueAfter {
		return 1
	}
	return 0
}

// put queues work for the pool.
func (r *readers) put(work []readWork) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var added [lanes]int
	for _, w := range work {
		l := w.lane()
		if l >= laneScan {
			w.at = r.now()
		}
		if l == laneFeed {
			r.searching(w.read.Task.Partition)
		}
		r.queues[l] = append(r.queues[l], w)
		added[l]++
	}
	// One worker is enough. If it leaves reads in the queue, dequeue wakes the next.
	if added[laneShort] > 0 {
		r.filled[laneShort].Signal()
	}
	for l := laneLong; l < lanes; l++ {
		if added[l] > 0 {
			r.filled[l].Broadcast()
		}
	}
}

func (w *readWork) lane() lane {
	if w.read == nil {
		return laneLong
	}
	if w.large {
		return laneLarge
	}
	switch w.read.Task.Length() {
	case view.Listing:
		return laneListing
	case view.Scan:
		if t := w.read.Task; t.Scan != nil && t.Scan.Feed != nil && t.At > t.Scan.Feed.After+1 {
			return laneFeed
		}
		return laneScan
	case view.Long:
		return laneLong
	}
	return laneShort
}

// close waits for the workers to finish the queued work and exit.
func (r *readers) close() {
	r.mu.Lock()
	r.closed = true
	r.end()
	r.mu.Unlock()
	for l := range lanes {
		r.filled[l].Broadcast()
	}
	r.group.Wait()
}

// take blocks until there is work for w, and returns a chunk of short reads or a single task from
// another lane. It returns nil once the pool is closed.
func (r *readers) take(chunk []readWork, w *worker) []readWork {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w.lane == laneShort && w.readTime > 0 {
		// The cap keeps the average within readChunkTime, so that dequeue takes at least one read.
		r.readTime += (min(w.readTime, readChunkTime) - r.readTime) / 8
	}
	for {
		chunk = r.dequeue(chunk, w.lane)
		if len(chunk) > 0 {
			return chunk
		}
		if r.closed {
			return nil
		}
		r.filled[w.lane].Wait()
	}
}

// dequeue moves the next chunk of a lane to chunk. r.mu must be held.
func (r *readers) dequeue(chunk []readWork, l lane) []readWork {
	q := r.queues[l]
	switch {
	case len(q) == 0:
	case l == laneShort:
		n := min(len(q), readChunkMax, int(readChunkTime/max(r.readTime, 1)))
		chunk = append(chunk, q[:n]...)
		clear(q[:n])
		r.queues[l] = q[:0]
		if n < len(q) {
			r.queues[l] = q[n:]
			r.filled[laneShort].Signal()
		}
	default:
		chunk = append(chunk, q[0])
		q[0] = readWork{}
		r.queues[l] = q[1:]
		if len(q) == 1 {
			r.queues[l] = nil
		}
	}
	return chunk
}

// worker is one goroutine of the pool.
type worker struct {
	lane     lane
	readTime time.Duration // mean duration of the reads in its last chunk
	asked    kv.Instant    // readWork.at of the current read
	pace     *pace.Pacer   // nil if the worker is not throttled

	chunk  []readWork // reused buffer
	reads  []*node.Read
	meters [readChunkMax]readMeter // indexed like chunk
}

func (w *worker) work(r *readers) {
	for {
		chunk := r.take(w.chunk[:0], w)
		if len(chunk) == 0 {
			return
		}
		w.chunk = chunk
		w.asked = chunk[0].at
		w.run(r)
	}
}

// run executes a chunk against one view of the engine. It responds to requests directly if the
// lease holds at a clock reading taken after the view was opened (L17).
func (w *worker) run(r *readers) {
	w.reads = w.reads[:0]
	done := make([]readDone, 0, len(w.chunk))
	for i := range w.chunk {
		switch x := &w.chunk[i]; {
		case x.digest != nil:
			x.digest.Run(nil)
			r.comparer.finished(x.digest)
		case x.request != nil && x.request.answered.Load(): // the request has ended
			done = append(done, readDone{read: x.read, request: x.request})
			x.read = nil
			x.charge.Release()
		case x.refused:
		default:
			w.meters[i].begin(r.memory, x, w.pace)
			x.read.Meter = &w.meters[i]
			if x.lane() != laneShort {
				x.read.Clock = r
			}
			w.reads = append(w.reads, x.read)
		}
	}
	if len(w.reads) > 0 {
		w.read(r)
	}
	fresh := r.now()
	for i := range w.chunk {
		x := &w.chunk[i]
		if x.read == nil {
			continue
		}
		if m := &w.meters[i]; !x.refused {
			finished := m.end()
			if !finished {
				if m.outgrown {
					x.large = true
					r.put([]readWork{*x})
				} else {
					r.awaitMemory(*x, m.want)
				}
				continue
			}
		}
		if result := x.read.Result; result != nil && result.Reached != 0 {
			r.reached(feedPosition{x.read.Task.Partition, uint64(result.Response.Revisioned.Revision)}, result.Reached)
		}
		d := readDone{read: x.read, request: x.request, charge: x.charge, back: true}
		if x.request != nil {
			reply, ok := x.read.Finish(fresh)
			if ok {
				// An idle loop takes the read only at its next tick, and must not keep the rows until then.
				d.back = false
				d.charge = nil
				x.read.Result = nil
				if id, _ := x.recipient(); id == nil {
					x.charge.Release() // release first: a caller on this node charges the response again
				}
				x.request.answer(reply.Response, reply.Err)
				x.charge.Release()
			}
		}
		done = append(done, d)
	}
	clear(w.chunk)
	clear(w.reads)
	if len(done) > 0 {
		r.done(done)
	}
	if w.pace != nil && len(w.reads) > 0 {
		w.pace.Pause()
	}
}

func (w *worker) read(r *readers) {
	if w.pace == nil {
		began := stopwatch()
		node.RunReads(r.engine, w.reads, stopwatch, nil)
		w.readTime = time.Duration(stopwatch()-began) / time.Duration(len(w.reads))
		return
	}
	w.pace.Resume()
	node.RunReads(r.engine, w.reads, w.pace.Working, w.pace.Pause)
}
