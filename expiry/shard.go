package expiry

import (
	"context"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/expiry/sweep"
	"github.com/kvd-db/kvd/kv"
)

// shard is a part of the index. One goroutine at most sweeps it.
type shard struct {
	sweep.Shard
	busy          chan struct{} // of one; held while it is swept, with all but ended
	lastErrorKind kv.Kind       // of the error that ended the last sweep; 0: none did
	log           hclog.Logger

	mu    sync.Mutex
	ended sweep.Ended // leases that have ended since the last sweep began
}

// hear takes note of leases that have ended.
func (x *shard) addEnded(ended sweep.Ended) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ended.Merge(ended)
}

// forget is for a while in which this node did not care for the shard.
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

// sweep deals with all that is due.
func (x *shard) sweep(ctx context.Context, c cluster, index kv.Keyspace) {
	err := x.Sweep(c, index, x.take())
	if ctx.Err() == nil {
		x.report(err)
	}
}

// report tells the log how a sweep ended, but the same kind of error only once: the next sweep follows half a second later, and a full disk may stay
// full for hours.
func (x *shard) report(err *kv.Error) {
	if err == nil {
		x.lastErrorKind = 0
		return
	}
	if x.lastErrorKind != err.Kind {
		x.log.Warn("keys that have expired stay for now", "why", err.Message)
	}
	x.lastErrorKind = err.Kind
}
