package index

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/internal/expiry/index/sweep"
	"github.com/kvd-db/kvd/kv"
)

// shard is one part of the expiry index. At most one goroutine sweeps it at a time.
type shard struct {
	sweep.Shard
	// busy is a semaphore of capacity 1. It is held during a sweep and guards Shard and
	// lastErrorKind.
	busy          chan struct{}
	lastErrorKind kv.Kind // kind of the last sweep's error, or 0
	log           hclog.Logger

	// swept is the kv.Timestamp before which all keys have expired; 0 if this node does not lead the shard.
	swept atomic.Uint64

	locating sync.Mutex   // held during an update of the locators
	added    atomic.Int64 // new entries that those updates have seen, and the pruner has not
	pruning  sync.Mutex   // guards pruner
	pruner   sweep.Pruner

	mu    sync.Mutex
	ended sweep.Ended // leases that have ended since the last sweep started
}

// addEnded records ended leases for the next sweep.
func (x *shard) addEnded(ended sweep.Ended) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ended.Merge(ended)
}

// forget records that ended leases may have been missed, because this node does not lead the shard.
func (x *shard) forget() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ended.Forget()
	x.swept.Store(0)
}

func (x *shard) take() sweep.Ended {
	x.mu.Lock()
	defer x.mu.Unlock()
	ended := x.ended
	x.ended = sweep.Ended{}
	return ended
}

// sweep processes all entries that are due, and logs a failure.
func (x *shard) sweep(ctx context.Context, c cluster, index kv.Keyspace) {
	// A new leader's backlog counts from its first attempt, so it grows even if no sweep succeeds.
	x.swept.CompareAndSwap(0, uint64(c.Times().Present))
	err := x.Sweep(c, index, x.take())
	if err == nil {
		x.swept.Store(uint64(x.Swept()))
	}
	if ctx.Err() == nil {
		x.report(err)
	}
}

// locate updates the shard's locators, unless an update is running. It is independent of the sweeps,
// because the first update of a large shard takes long.
func (x *shard) locate(c cluster, index kv.Keyspace) {
	if r := c.options.Router; x.locating.TryLock() {
		defer x.locating.Unlock()
		store := countingStore{lookup.Store{Router: r, Context: c.ctx}, &x.added}
		r.ReportRetry("updating the locators of expiring keys", locator.Update(store, index, x.No))
	}
}

// prune deletes void entries from next on and advances next, unless an earlier call still does so.
func (x *shard) prune(c cluster, index kv.Keyspace, next *[]byte) {
	if x.pruning.TryLock() {
		defer x.pruning.Unlock()
		x.pruner.Next = *next
		c.options.Router.ReportRetry("pruning the index of expiring keys",
			x.pruner.Prune(c, index, x.No, int(x.added.Swap(0))))
		*next = x.pruner.Next
	}
}

// report logs a sweep's error, unless the previous sweep failed with the same kind of error. Sweeps
// run every half second, and a condition such as a full disk can last for hours.
func (x *shard) report(err *kv.Error) {
	if err == nil {
		x.lastErrorKind = 0
		return
	}
	if x.lastErrorKind != err.Kind {
		x.log.Warn("cannot delete expired keys; will retry", "error", err.Message)
	}
	x.lastErrorKind = err.Kind
}
