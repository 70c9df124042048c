package expiry

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/expiry/sweep"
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

	locating atomic.Bool // an update of the locators is running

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
	err := x.Sweep(c, index, x.take())
	if ctx.Err() == nil {
		x.report(err)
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
		x.log.Warn("cannot delete expired keys; will retry", "why", err.Message, "error", err.Message)
	}
	x.lastErrorKind = err.Kind
}
