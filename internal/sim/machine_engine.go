package sim

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// applier is the only writer of a process's engine. Flushes run concurrently with it.
type applier struct {
	p        *process
	engine   *mvcc.Engine
	queue    []*node.Apply
	lane     lane[*node.Apply]
	large    bool // the batch in progress is the lane's large apply
	busy     bool
	flushing bool
	again    bool // another flush was requested during this flush
	stalled  ns   // no apply completes before this time
	full     bool // the disk state last reported to the node
}

func (t *applier) add(as []*node.Apply) {
	t.queue = append(t.queue, as...)
	t.pump()
}

func (t *applier) pump() {
	p := t.p
	if t.busy || p.dead {
		return
	}
	batch, large := t.lane.next(p, &t.queue, func(*node.Apply) { p.w.hist.counts["large apply"]++ }, t.pump)
	if len(batch) == 0 {
		return
	}
	t.busy = true
	t.large = large
	p.later(max(p.m.disk.applyTime(), t.stalled-p.w.now), func() { t.apply(batch) })
}

// apply writes a batch to the engine. With interleavings, the work of each event loop has its own
// thread, unless it may change the spans of replicas (rule S16).
func (t *applier) apply(batch []*node.Apply) {
	p, parts := t.p, [][]*node.Apply{batch}
	if p.w.cfg.Disk.interleaved && !slices.ContainsFunc(batch, (*node.Apply).MayChangeSpans) {
		parts = byLoop(p, batch, (*node.Apply).Partition)
	}
	errs, left := make([]error, len(parts)), len(parts)
	start := p.threads.start
	if p.w.cfg.charged { // the disks of these scenarios never fill up, so awaitSpace needs no coroutine
		start = p.threads.run
	}
	for i, part := range parts {
		start(0, applyThread, func() { errs[i] = node.RunApplies(t.engine, part, t.awaitSpace, nil) }, func() {
			left--
			if left == 0 {
				t.applied(batch, cmp.Or(errs...))
			}
		})
	}
}

// awaitSpace suspends an apply that found the disk full, and reports whether to try again. Pebble
// retries its flush meanwhile.
func (t *applier) awaitSpace(error) bool {
	p := t.p
	if p.dead {
		return false
	}
	t.tellFull(true)
	p.threads.suspend(func(resume func()) {
		p.later(retryFull, func() {
			if t.tryFlush() {
				resume()
			}
		})
	})
	return !p.dead
}

// applied runs after the engine has committed a batch. It notifies the node after a delay, during
// which readers can already see the batch.
func (t *applier) applied(batch []*node.Apply, err error) {
	p := t.p
	if err != nil {
		p.w.fatal(p, "applying", err)
		return
	}
	t.tellFull(false)
	p.threads.applied(batch)
	if p.w.splits() && slices.ContainsFunc(batch, (*node.Apply).ChangesSpans) {
		p.noStrayRows()
	}
	p.w.trace.note(5, uint64(p.m.id), uint64(len(batch)))
	p.later(p.w.between(us, 100*us), func() {
		for i, part := range byLoop(p, batch, (*node.Apply).Partition) {
			if l := p.loops[i]; len(part) > 0 {
				l.post(fromApplier, func(now kv.Instant) { l.node.Applied(now, part) })
			}
		}
		t.busy = false
		if t.large {
			t.lane.finish()
		}
		t.pump()
	})
}

// flush starts making all applied state durable, at the node's request. A flush in progress may
// have started too early, so another flush follows it.
func (t *applier) flush() {
	if t.flushing {
		t.again = true
		return
	}
	t.flushing = true
	t.flushAfter(t.p.m.disk.flushTime(), func() {
		t.flushing = false
		t.report()
		if t.again {
			t.again = false
			t.flush()
		}
	})
}

// flushAfter flushes the engine after d. It calls then after a further delay, in which more batches
// may be applied.
func (t *applier) flushAfter(d ns, then func()) {
	p := t.p
	p.afterDisk(d, func() {
		if !t.tryFlush() {
			return
		}
		p.w.trace.note(6, uint64(p.m.id))
		p.later(p.w.between(us, 30*ms), then)
	})
}

// tryFlush attempts one flush, and tolerates a full disk. It returns false if an error has ended
// the process.
func (t *applier) tryFlush() bool {
	err := t.engine.Flush()
	if err == nil || kv.KindOf(err) == kv.DiskFull {
		return true
	}
	t.p.w.fatal(t.p, "flushing the engine", err)
	return false
}

// report sends the node the durable applied index of each replica.
func (t *applier) report() {
	p := t.p
	var all []node.Flushed
	err := t.engine.FlushedReplicaStates(func(id kv.PartitionID, applied kv.LogIndex, _ kv.Term) {
		all = append(all, node.Flushed{Partition: id, Applied: applied})
	})
	if err != nil {
		p.w.fatal(p, "reading the flushed indexes", err)
		return
	}
	p.every(fromApplier, func(n *node.Node, now kv.Instant) { n.Flushed(now, all) })
}

// readers simulates the reader pool of a process. Each read has independent delays before it
// starts, between the engine access and the lease check, and before its response arrives.
type readers struct{ p *process }

func (t readers) add(rs []*node.Read) {
	const atHandIn = 3 // one in atHandIn reads tries the cache on the event loop
	for _, r := range rs {
		cached := t.p.w.between(1, atHandIn) == 1
		t.p.threads.run(r.Task.Partition, readThread, func() {
			cached = cached &&
				r.RunCached(t.p.applier.engine.Newest())
		}, func() {
			if cached {
				t.finish(r)
				return
			}
			t.p.later(t.p.m.disk.readTime(), func() { t.run(r) })
		})
	}
}

func (t readers) run(r *node.Read) {
	kind := readThread
	if r.Leaseless {
		kind = leaselessReadThread
	}
	t.p.threads.run(r.Task.Partition, kind, func() { r.Run(t.p.applier.engine) }, func() {
		t.p.later(t.p.m.disk.readTime(), func() { t.finish(r) })
	})
}

func (t readers) finish(r *node.Read) {
	p := t.p
	if r.Task.Serve {
		if reply, ok := r.Finish(p.m.clock.now()); ok {
			p.requests.reply(reply)
			return
		}
	}
	l := p.at(r.Task.Partition)
	l.post(fromAnywhere, func(now kv.Instant) { l.node.ReadDone(now, []*node.Read{r}) })
}
