package host

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// Limits on outgoing snapshots.
const (
	snapshotsSentMax   = 2 // concurrent transfers, each to a different node
	snapshotsQueuedMax = 1024
	// snapshotSilenceMax is how long a transfer may make no progress before it is aborted. A
	// transfer that is still in flight is therefore known to be progressing, however long it takes.
	snapshotSilenceMax = 30 * time.Second
)

// snapshotQueue starts outgoing snapshots in FIFO order, but only one at a time per target node, so
// that a stalled node does not block the others. A snapshot of the core bypasses the queue, because
// it is small and the cluster needs it first.
type snapshotQueue struct {
	stream func(context.Context, *node.SendSnapshot)
	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup // one goroutine per transfer in flight

	mu      sync.Mutex
	waiting []*node.SendSnapshot
	busy    []kv.NodeID // targets of the transfers in flight
}

func newSnapshotQueue(stream func(context.Context, *node.SendSnapshot)) *snapshotQueue {
	s := &snapshotQueue{stream: stream}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// add queues a snapshot. It returns false if the queue is full.
func (s *snapshotQueue) add(x *node.SendSnapshot) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x.Args.Partition == kv.SystemPartition && s.ctx.Err() == nil {
		s.group.Go(func() { s.stream(s.ctx, x) })
		return true
	}
	if len(s.waiting) >= snapshotsQueuedMax {
		return false
	}
	s.waiting = append(s.waiting, x)
	s.next()
	return true
}

// next starts as many waiting transfers as the limits allow. s.mu must be held.
func (s *snapshotQueue) next() {
	for len(s.busy) < snapshotsSentMax && s.ctx.Err() == nil {
		i := slices.IndexFunc(s.waiting, func(x *node.SendSnapshot) bool { return !slices.Contains(s.busy, x.To) })
		if i < 0 {
			return
		}
		x := s.waiting[i]
		s.waiting = slices.Delete(s.waiting, i, i+1)
		s.busy = append(s.busy, x.To)
		s.group.Go(func() {
			s.stream(s.ctx, x)
			s.mu.Lock()
			defer s.mu.Unlock()
			s.busy = slices.DeleteFunc(s.busy, func(n kv.NodeID) bool { return n == x.To })
			s.next()
		})
	}
}

// close aborts the transfers in flight and drops the waiting ones.
func (s *snapshotQueue) close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.group.Wait()
}

// idleTimeout wraps a context that is canceled when a transfer makes no progress for too long.
type idleTimeout struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	limit  time.Duration
	group  sync.WaitGroup
}

func withIdleTimeout(ctx context.Context, limit time.Duration) *idleTimeout {
	w := &idleTimeout{limit: limit}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(limit, func() {
		w.cancel(kv.Errorf(kv.Timeout,
			"the snapshot transfer made no progress for %s; check whether the disk or process of either node is stalled", limit))
	})
	return w
}

// moved restarts the timeout after progress, and pause suspends it.
func (w *idleTimeout) moved() { w.timer.Reset(w.limit) }
func (w *idleTimeout) pause() { w.timer.Stop() }

// drains restarts the timeout after the last of the given bytes was sent. Up to a window of them may
// still be in buffers, and the sender sees no further progress. Each step of them gets its own limit.
func (w *idleTimeout) drains(sent int64) {
	const stepBytes = 2 << 20
	w.timer.Reset(w.limit * time.Duration(1+min(sent, streamWindowBytes)/stepBytes))
}

// requireLink cancels the context if up returns false twice in a row, which a reconnection does not cause.
func (w *idleTimeout) requireLink(up func() bool) {
	w.group.Go(func() {
		for was := true; sleep(w.ctx, time.Second); {
			is := up()
			if !was && !is {
				w.cancel(kv.Errorf(kv.Unavailable, "the link to the receiver of the snapshot is down"))
			}
			was = is
		}
	})
}

func (w *idleTimeout) end() {
	w.timer.Stop()
	w.cancel(nil)
	w.group.Wait()
}

// why returns the cause of the context's cancellation in place of a non-nil err, if the context is
// done.
func (w *idleTimeout) why(err error) error {
	if err != nil && w.ctx.Err() != nil {
		return context.Cause(w.ctx)
	}
	return err
}
