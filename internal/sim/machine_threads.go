package sim

import (
	"iter"
	"slices"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// threads runs the work for which a host has goroutines beside its event loops: applies, reads and
// garbage collection. Each is a coroutine. In an interleaved scenario, the seed suspends it at the
// engine's points (package interleave), while the rest of the cluster continues.
type threads struct {
	p       *process
	current *thread   // nil while an event loop or a checker runs
	open    []*thread // started and not finished
}

// thread is one piece of work.
type thread struct {
	partition kv.PartitionID
	kind      threadKind
	next      func() (struct{}, bool)
	yield     func(struct{}) bool
	then      func()

	resumed int // number of resumptions, to ignore timers of earlier suspensions
	// awaited is the number of applies to the partition that end the current suspension early. With
	// spansOnly, only those count that create, split, replace or remove its replica.
	awaited   int
	spansOnly bool
}

// threadKind determines how often and how long a thread is suspended.
type threadKind uint8

const (
	applyThread         threadKind = iota
	readThread                     // writes may wait for it, and its result is discarded if the lease has ended
	leaselessReadThread            // its result is sent however late it is
	jobThread                      // rare, and no client waits for it
)

// stallMax is long enough for a replica to move away and back.
const stallMax = 4 * s

// run is like start, but saves the coroutine if nothing can suspend the work.
func (t *threads) run(partition kv.PartitionID, kind threadKind, work, then func()) {
	if !t.p.w.cfg.Disk.interleaved {
		work()
		then()
		return
	}
	t.start(partition, kind, work, then)
}

// start runs work on a new thread, and then calls then, unless the process has died.
func (t *threads) start(partition kv.PartitionID, kind threadKind, work, then func()) {
	x := &thread{partition: partition, kind: kind, then: then}
	x.next, _ = iter.Pull(func(yield func(struct{}) bool) { // close runs every thread to its end
		x.yield = yield
		work()
	})
	t.open = append(t.open, x)
	t.resume(x)
}

func (t *threads) resume(x *thread) {
	x.resumed = x.resumed + 1
	x.awaited = 0
	t.current = x
	_, suspended := x.next()
	t.current = nil
	if suspended {
		return
	}
	t.open = slices.DeleteFunc(t.open, func(o *thread) bool { return o == x })
	if !t.p.dead {
		x.then()
	}
}

// suspend stops the current thread. It first passes the function that resumes it to arrange. That
// function has no effect if something else has resumed the thread first.
func (t *threads) suspend(arrange func(resume func())) {
	x := t.current
	resumed := x.resumed
	arrange(func() {
		if x.resumed == resumed {
			t.resume(x)
		}
	})
	x.yield(struct{}{})
}

func (t *threads) sleep(d ns) { t.suspend(func(resume func()) { t.p.later(d, resume) }) }

// at is the engine's interleave.Hook. Timers alone would rarely put an ingestion between two
// particular points, so a long suspension ends just after the partition has changed.
func (t *threads) at(point interleave.Point) {
	x, w := t.current, t.p.w
	switch {
	case x == nil || !w.cfg.Disk.interleaved:
	case point == interleave.Blocked:
		t.sleep(ms)
	case t.p.dead || w.phase.calm:
	case x.kind == applyThread && point < interleave.Writing: // the applier's views are mostly assertions
	case x.kind == jobThread && point != interleave.Committing && w.chance(0.15):
		t.stall(stallMax, 1, true)
	case x.kind == leaselessReadThread && point == interleave.Opening && w.chance(0.01):
		t.stall(stallMax, 1+w.rng.IntN(4), true)
	case x.kind != applyThread && w.chance(0.03):
		t.stall(50*ms, 1+w.rng.IntN(8), false)
	case w.chance(0.15):
		t.sleep(w.upTo(4 * ms))
	}
}

// stall suspends the current thread for up to d. See thread.awaited for the other arguments.
func (t *threads) stall(d ns, applies int, spansOnly bool) {
	t.p.w.hist.counts["threads stalled"]++
	t.current.awaited = applies
	t.current.spansOnly = spansOnly
	t.sleep(t.p.w.between(d/2, d))
}

// applied resumes the threads that waited for these applies.
func (t *threads) applied(batch []*node.Apply) {
	for _, x := range slices.Clone(t.open) {
		counts := func(a *node.Apply) bool { return a.Partition() == x.partition && (!x.spansOnly || a.ChangesSpans()) }
		if x.awaited == 0 || !slices.ContainsFunc(batch, counts) {
			continue
		}
		if x.spansOnly {
			t.p.w.hist.counts["replicas changed under a thread"]++
		}
		x.awaited--
		if x.awaited == 0 {
			t.resume(x)
		}
	}
}

// close runs the threads of a dead process to their ends, as if it had died a moment later.
func (t *threads) close() {
	for len(t.open) > 0 {
		for _, x := range slices.Clone(t.open) {
			t.resume(x)
		}
	}
}
