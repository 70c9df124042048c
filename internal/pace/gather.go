package pace

import (
	"runtime"
	"sync/atomic"
	"time"
)

// bulkLasts is how long the process counts as busy with bulk work after a step of it. It covers the
// flush that follows a large commit.
const bulkLasts = 2 * time.Second

// The Go scheduler is shared by the whole process, and so is this state.
var (
	processStart = time.Now()
	bulkUntil    atomic.Int64 // a time.Duration since processStart
)

func noteBulk() { bulkUntil.Store(int64(time.Since(processStart) + bulkLasts)) }

func inBulk() bool { return int64(time.Since(processStart)) < bulkUntil.Load() }

// Gather yields the processor, so that runnable goroutines can add to the batch that the caller is
// about to process. It does not yield while a Bulk pacer is active, because the caller would then
// wait behind copies and garbage collection, which hold a processor for 10 ms or more.
func Gather() {
	if !inBulk() {
		runtime.Gosched()
	}
}
