package sim

import (
	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/replication"
)

// logThread simulates the log writer of a process. It drains its queue with one write and one sync,
// and reports the completions in order.
type logThread struct {
	p       *process
	log     *wal.Log
	queue   []*replication.Append
	busy    bool
	began   ns // start of the latest write
	batch   []*replication.Append
	large   largeWrite
	full    bool // the disk state last reported to the node
	meter   delay.Disk
	freed   uint64 // older segments can be released once the queue is written
	freeing uint64 // older segments can be released once the batch is written
	grown   uint64 // the newest segment reported to the loops
	ready   uint64 // the segment whose successor is or will soon be prepared
	written written
	splits  splitOrder
	// newest is the first record of the last synced batch, which survives a crash.
	newest wal.Position
	// places holds the longest record of each group's last append, which has its entries.
	places map[kv.PartitionID]wal.Position
}

// largeWrite is the append that the other partitions overtake.
type largeWrite struct {
	lane[*replication.Append]
	staged  *wal.Staged
	writing bool // the batch is that append
}

func (t *logThread) stage(a *replication.Append) {
	t.p.w.hist.counts["staged"]++
	t.large.staged = t.log.Stage(&a.Log)
	t.large.staged.Fill(func() {})
}

func (t *logThread) add(as []*replication.Append) {
	for _, a := range as {
		t.p.w.traps.appended(t.p.w, t.p, a)
		t.p.w.hist.reached.appended(t.p, a)
		t.p.w.noteExpiries(a)
		t.written.add(a)
		if t.p.w.site == nil { // a site has several clusters, and copies of them
			t.p.w.logs.match(t.p.w, t.p, a)
		}
	}
	t.queue = append(t.queue, as...)
	t.pump()
}

func (t *logThread) pump() {
	p := t.p
	if t.busy || p.dead {
		return
	}
	t.batch, t.large.writing = t.large.next(p, &t.queue, t.stage, t.pump)
	if len(t.batch) == 0 {
		return
	}
	t.begin()
	// A release waits for the appends that were queued before it. Unless a large append is pending,
	// those are all in this batch or already written.
	if !t.large.line.Busy() {
		t.freeing = max(t.freeing, t.freed)
		t.freed = 0
	}
	p.w.after(p.m.disk.writeTime(syncs(t.batch)), func() {
		p.m.disk.complete(func() {
			if !p.dead { // the disk keeps working while the process is paused
				t.finish()
			}
		})
	})
}

func syncs(as []*replication.Append) bool {
	for _, a := range as {
		if a.Sync {
			return true
		}
	}
	return false
}

// write writes the batch, and syncs it if necessary.
func (t *logThread) write() ([][]wal.Position, error) {
	if t.large.writing {
		return t.log.WriteStaged(t.large.staged)
	}
	batch := make([]wal.Append, len(t.batch))
	for i, a := range t.batch {
		batch[i] = a.Log
	}
	return t.log.Write(batch, syncs(t.batch))
}

// finish completes the batch once its simulated disk latency has passed.
func (t *logThread) finish() {
	p := t.p
	pos, err := t.write()
	t.reportFull(kv.KindOf(err) == kv.DiskFull)
	if t.full {
		p.w.trace.line("node %d: %v", p.m.id, err)
		p.later(100*ms, t.finish) // nothing was written, so retry the same batch
		return
	}
	if err != nil {
		p.w.fatal(p, "writing the log", err)
		return
	}
	batch := t.batch
	if syncs(batch) {
		t.newest = firstOf(pos)
	}
	for i, a := range batch {
		t.places[a.Partition()] = longest(pos[i])
		t.splits.written(p, &a.Log)
	}
	p.w.trace.note(4, uint64(p.m.id), uint64(len(batch)))
	p.later(0, func() {
		t.end(syncs(batch))
		t.stored(batch, pos)
		if t.large.writing {
			t.large.finish()
		}
		if t.freeing != 0 {
			t.dropOld(t.freeing)
			t.freeing = 0
		}
		t.pump()
	})
}

// firstOf returns the lowest position of a batch, whose records the log may have reordered.
func firstOf(pos [][]wal.Position) (first wal.Position) {
	for _, ps := range pos {
		for _, p := range ps {
			if first.Segment == 0 || p.Segment < first.Segment ||
				p.Segment == first.Segment && p.Offset < first.Offset {
				first = p
			}
		}
	}
	return first
}

func longest(ps []wal.Position) (most wal.Position) {
	for _, p := range ps {
		if p.Len > most.Len {
			most = p
		}
	}
	return most
}

// stored reports the completed appends to their event loops.
func (t *logThread) stored(batch []*replication.Append, pos [][]wal.Position) {
	type write struct {
		append *replication.Append
		pos    []wal.Position
	}
	writes := make([]write, len(batch))
	for i, a := range batch {
		writes[i] = write{a, pos[i]}
		t.traceStored(a)
	}
	for i, part := range byLoop(t.p, writes, func(x write) kv.PartitionID { return x.append.Partition() }) {
		if len(part) == 0 {
			continue
		}
		l, as, ps := t.p.loops[i], make([]*replication.Append, len(part)), make([][]wal.Position, len(part))
		for j, x := range part {
			as[j] = x.append
			ps[j] = x.pos
		}
		l.post(fromLog, func(now kv.Instant) { l.node.Stored(now, as, ps) })
	}
	t.grew(t.log.Stats().Segment)
	t.prepare()
}

// traceStored adds a line to the trace for each command of a transaction that has reached the log.
// Raft's messages show only the indexes of entries, and these lines connect those to keys and commits.
func (t *logThread) traceStored(a *replication.Append) {
	trace := t.p.w.trace
	if !trace.lines || a.Partition() == kv.SystemPartition {
		return
	}
	for _, e := range a.Log.Entries {
		_ = command.Each(e.Data, func(c *command.Command) *kv.Error { // Raft's own entries have no commands
			if text := describeCommand(c); text != "" {
				trace.line("node %d logs p%d index %d term %d %s", t.p.m.id, a.Partition(), e.Index, e.Term, text)
			}
			return nil
		})
	}
}

// prepare creates the next segment ahead of time, as the host does in the background. If the disk
// is full, the write that needs the segment reports the error.
func (t *logThread) prepare() {
	s := t.log.Stats().Segment
	if s == t.ready {
		return
	}
	t.ready = s
	t.p.later(t.p.w.upTo(prepareAfter), func() {
		if err := t.log.PrepareNext(); err != nil {
			// If a sync has failed, the next write reports it.
			t.p.w.trace.line("node %d: no segment is ready: %v", t.p.m.id, err)
		}
	})
}

// prepareAfter is the longest delay before the host prepares the next segment.
const prepareAfter = 100 * ms

// grew tells all loops that the log has a new segment.
func (t *logThread) grew(segment uint64) {
	if len(t.p.loops) == 1 || segment <= t.grown {
		return
	}
	t.grown = segment
	t.p.every(fromLog, func(n *node.Node, now kv.Instant) { n.LogGrew(now, segment) })
}

// release frees old segments after the queued writes, which may be the reason why they are
// obsolete.
func (t *logThread) release(segment uint64) {
	if !t.busy && len(t.queue) == 0 && !t.large.line.Busy() {
		t.dropOld(segment)
		return
	}
	t.freed = max(t.freed, segment)
}

func (t *logThread) dropOld(segment uint64) {
	remove, err := t.log.ReleaseBefore(segment)
	if err == nil {
		err = remove()
	}
	if err != nil && kv.KindOf(err) != kv.DiskFull {
		t.p.w.fatal(t.p, "releasing the log", err)
	}
}

// reportFull notifies the node when the log's disk becomes full or has space again (L9).
func (t *logThread) reportFull(full bool) {
	if full != t.full {
		t.full = full
		t.p.every(fromLog, func(n *node.Node, now kv.Instant) { n.DiskSlow(now, full) })
	}
}

// probeAfter is how long the log may be idle before a sync is made just to measure the disk.
const probeAfter = 500 * ms

// probe measures an idle disk, as the host does.
func (t *logThread) probe() {
	p := t.p
	if t.busy || p.w.now-t.began < probeAfter {
		return
	}
	t.begin()
	p.afterDisk(p.m.disk.writeTime(true), func() {
		t.end(true)
		t.pump()
		if freed := t.freed; freed != 0 {
			t.freed = 0
			t.release(freed)
		}
	})
}

func (t *logThread) begin() {
	t.busy = true
	t.began = t.p.w.now
	t.meter.Begin(t.p.m.clock.now(), 0)
}

func (t *logThread) end(synced bool) {
	t.busy = false
	t.batch = nil
	t.meter.End(t.p.m.clock.now(), synced)
}
