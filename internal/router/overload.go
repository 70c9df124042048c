package router

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// budgets makes the overload.Budgets of a router safe for concurrent use. Without an overload, a call
// pays only for reading active.
type budgets struct {
	active atomic.Bool
	mu     sync.Mutex
	all    overload.Budgets
}

var processStart = time.Now()

func (b *budgets) use(f func(all *overload.Budgets, now kv.Instant)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(&b.all, kv.Instant(time.Since(processStart)))
	b.active.Store(!b.all.Empty())
}

// holdsBack reports whether a budget would hold back a read of the first key. Reads that are sent
// together are admitted by this test, because one that is held back would waste the others.
func (r *Router) holdsBack(ctx context.Context, keys []kv.Key) (held bool) {
	if !r.budgets.active.Load() || len(keys) == 0 {
		return false
	}
	var partition kv.PartitionID
	var leader kv.NodeID
	r.mu.Lock()
	if p, ok := r.session.Map.Find(keys[0], false); ok {
		partition = p.Descriptor.Partition
		leader = p.Leader
	}
	r.mu.Unlock()
	timeout := kv.RequestTimeoutDefault
	if deadline, ok := ctx.Deadline(); ok {
		timeout = time.Until(deadline)
	}
	r.budgets.use(func(all *overload.Budgets, now kv.Instant) {
		held = !all.HasToken(now, leader, partition, timeout)
	})
	return held
}

// takeToken returns an error if the node's budget holds back the call's next attempt. It holds back
// neither a call of a group nor a transaction that has begun, until the node has refused that call.
func (c *ClientCall) takeToken(ctx context.Context, q *kv.Request) (err *kv.Error) {
	if b := &c.router.budgets; b.active.Load() && ctx.Err() == nil {
		overdraw := (c.grouped || q.Precedence() == kv.Continuing) && !c.retrier.Last().Overloaded()
		b.use(func(all *overload.Budgets, now kv.Instant) {
			err = all.Take(now, c.retrier.Node(), q, time.Until(c.end.at), overdraw)
		})
	}
	return err
}

// settleToken passes the result of the call's attempt to the node's budget.
func (c *ClientCall) settleToken(err *kv.Error) {
	if b := &c.router.budgets; b.active.Load() || err.Overloaded() || err != nil && err.Kind == kv.Timeout {
		b.use(func(all *overload.Budgets, now kv.Instant) {
			w := overload.Wait{Took: time.Since(c.at.queued), Timeout: c.end.at.Sub(c.at.queued)}
			all.Settle(now, c.retrier.Node(), c.retrier.Request(), w, err)
		})
	}
}

// tooLate reports whether a call that an overloaded node has refused should fail now, because a retry
// after the delay could hardly finish in time. A write whose outcome is unknown keeps trying.
func (c *ClientCall) tooLate(delay time.Duration) bool {
	if !c.retrier.Last().Overloaded() || c.retrier.InDoubt() {
		return false
	}
	left := time.Until(c.end.at)
	c.end.refusedWith = cmp.Or(c.end.refusedWith, left)
	return overload.TooLate(c.end.refusedWith, left-delay)
}

// lastTryMin is the least time with which a call is sent again after a user's limit has refused it.
const lastTryMin = 250 * time.Millisecond

// pause returns how long the call waits for a retry that is due after delay. If a user's limit has refused
// it and too little time would be left, it waits beyond its deadline. That retry would probably be refused
// too, but could turn the definite error of a write into an ambiguous one.
func (c *ClientCall) pause(delay time.Duration) time.Duration {
	if routing.OverLimit(c.retrier.Last()) && !c.retrier.InDoubt() && time.Until(c.end.at)-delay < lastTryMin {
		return math.MaxInt64
	}
	return delay
}

// refuseStale refuses the attempts of a batch that have waited too long behind other batches. Their
// frames state the timeout from before that wait, so the node would work on them after their callers
// have left. The wait counts from since, or from when an attempt was queued. l.mu must be held.
func (l *link) refuseStale(b *batch, since time.Time) {
	now := time.Now()
	if now.Sub(since) < kv.RetryAfterMin {
		return
	}
	for _, c := range l.pending {
		waited := min(now.Sub(c.at.queued), now.Sub(since))
		if c.at.batch == b && c.at.id > l.queue.sentUpTo && waited > overload.WaitMax(c.at.left) && !c.at.exempt {
			l.lose(c, kv.Errorf(kv.Unavailable, "%s is overloaded: it does not keep up with the requests that are sent to it", l.address).
				WithRetryAfter(waited))
		}
	}
}
