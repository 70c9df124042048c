package pace

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// bulkLasts is how long the process counts as busy with bulk work after a step of it. It covers the
// flush that follows a large commit.
const bulkLasts = 2 * time.Second

// Work counts as bulk work once it has taken burstWork without a gap of burstGap. A single new
// connection, or one message of a megabyte, does not.
const (
	burstWork = 5 * time.Millisecond
	burstGap  = 250 * time.Millisecond
)

// burst adds up the recent work of one Pacer.
type burst struct {
	worked time.Duration
	last   kv.Instant
}

func (b *burst) add(now kv.Instant, worked time.Duration) {
	if time.Duration(now-b.last) > burstGap {
		b.worked = 0
	}
	if b.worked, b.last = b.worked+worked, now; b.worked >= burstWork {
		bulkUntil.Store(int64(time.Since(processStart) + bulkLasts))
	}
}

// The Go scheduler is shared by the whole process, and so is this state.
var (
	processStart = time.Now()
	bulkUntil    atomic.Int64 // a time.Duration since processStart
)

// InBulk reports whether a Pacer created by Bulk or Stage has been busy in the last two seconds.
func InBulk() bool { return int64(time.Since(processStart)) < bulkUntil.Load() }

// YieldForBatch yields the processor, so that runnable goroutines can add to the batch that the caller is
// about to process. It does not yield while a Bulk pacer is active, because the caller would then
// wait behind copies and garbage collection, which hold a processor for 10 ms or more.
func YieldForBatch() {
	if !InBulk() {
		runtime.Gosched()
	}
}
