package host

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/fairqueue"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// applyLane applies the work of one event loop, in order, on its own goroutine. Everything that is
// queued while one batch runs becomes the next batch. The lanes of a node run concurrently, except
// for work that depends on the spans of other replicas (rule S16).
type applyLane struct {
	applier *applier
	work    *queue[*node.Apply]
	line    fairqueue.Line[*node.Apply]
	held    atomic.Int64 // size of the applies queued in line

	alone   bool // the lane holds applier.spans exclusively
	waiting bool // the lane is retrying a transient error
}

// applyBytesMax limits the size of a batch, and thus how much is applied before the node is
// notified. A single larger run of entries is still applied as one batch.
//
// Raft commits nothing more for a partition whose unapplied entries are at their limit, so under
// overload its writes stand still for a whole batch. A MiB of small keys takes about 0.1 s.
const applyBytesMax = 1 << 20

// largeApplyBytes is the size from which a batch of committed entries is applied in steps, so that
// other partitions can overtake it (rule S16). A smaller batch takes about as long as a few syncs
// of the log.
const largeApplyBytes = 8 << 20

func classifyApply(a *node.Apply) (fairqueue.Kind, kv.PartitionID) { return a.Order(largeApplyBytes) }

func newApplyLane(a *applier) *applyLane {
	return &applyLane{
		applier: a, work: newSizedQueue((*node.Apply).Bytes, applyBytesMax),
		line: fairqueue.Line[*node.Apply]{Classify: classifyApply, Size: (*node.Apply).Bytes},
	}
}

// next applies the next batch. It returns false if the lane must stop.
func (l *applyLane) next() bool {
	work, ok := l.work.take(nil)
	if !ok {
		return false
	}
	ok = l.apply(l.admit(work), nil)
	if !ok {
		return false
	}
	return l.applyLarge()
}

func (l *applyLane) admit(work []*node.Apply) []*node.Apply {
	work = l.line.Admit(work)
	l.held.Store(l.line.Bytes())
	return work
}

// apply runs applies and reports them to the event loop. It returns false if the lane must stop.
func (l *applyLane) apply(work []*node.Apply, pause func()) bool {
	if len(work) == 0 {
		return true
	}
	a, begun := l.applier, time.Now()
	if err := l.runLocked(work, pause); err != nil {
		if !a.ended() { // an error during shutdown is harmless: the next start replays the log
			a.fail(err)
		}
		return false
	}
	if l.waiting {
		l.waiting = false
		a.stopWaiting()
	}
	a.metrics.ran(len(work), time.Since(begun))
	a.applied(work)
	return true
}

// runLocked runs applies while it holds applier.spans. pause may call apply again.
func (l *applyLane) runLocked(work []*node.Apply, pause func()) error {
	spans := &l.applier.spans
	switch {
	case l.alone: // within the pause of an apply that holds the lock
	case slices.ContainsFunc(work, (*node.Apply).MayChangeSpans):
		spans.Lock()
		defer spans.Unlock()
		l.alone = true
		defer func() { l.alone = false }()
	default:
		spans.RLock()
		defer spans.RUnlock()
		// The work that runs during a pause takes the lock itself, and may need it exclusively. The
		// lane would wait for its own read lock if it kept that.
		if locked := pause; locked != nil {
			pause = func() {
				spans.RUnlock()
				defer spans.RLock()
				locked()
			}
		}
	}
	return node.RunApplies(l.applier.engine, work, l.wait, pause)
}

// wait pauses after a transient engine error, and reports whether to retry. It returns false once the
// applier is closed.
func (l *applyLane) wait(err error) bool {
	if !l.waiting {
		l.waiting = true
		l.applier.startWaiting(err)
	}
	select {
	case <-l.applier.end:
		return false
	case <-time.After(fullRetry):
		return true
	}
}

// applyLarge applies the queued batches of at least largeApplyBytes, and the work that waited for
// them. It returns false if the lane must stop.
func (l *applyLane) applyLarge() bool {
	for large, due := l.line.Start(); due; large, due = l.line.Start() {
		ok := l.applyInSteps(large)
		if !ok {
			return false
		}
		waiting := l.line.Finish()
		l.held.Store(l.line.Bytes())
		ok = l.apply(waiting, nil)
		if !ok {
			return false
		}
	}
	return true
}

// applyInSteps applies one large batch. Until it is this lane's turn, and between the steps, it applies
// the entries of other partitions on the same goroutine.
func (l *applyLane) applyInSteps(large *node.Apply) bool {
	a, ok := l.applier, true
	others := func() {
		if ok {
			ok = l.apply(l.admit(l.work.poll()), nil)
		}
	}
	for !a.large.TryLock() {
		time.Sleep(time.Millisecond)
		others()
	}
	defer a.large.Unlock()
	p := commitPacer(a.pacing, a.end)
	p.Meanwhile = others
	pause := func() {
		p.Pause()
		others()
		p.Resume()
	}
	if !ok {
		return false
	}
	applied := l.apply([]*node.Apply{large}, pause) // pause may clear ok
	return applied && ok
}
