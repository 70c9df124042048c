package pace

import (
	"runtime"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Bulk load is detected by a leaky bucket.
const (
	bulkWeight = 50                                // the bucket fills while bulk work takes more than 1/50 of one CPU
	bulkGrace  = bulkWeight * 5 * time.Millisecond // ignores a few connections, or one message of a megabyte
	bulkLasts  = 2 * time.Second                   // covers the flush that follows a large commit
)

// YieldForBatch lets runnable goroutines add to the batch that the caller is about to process. It
// does nothing under bulk load, when the caller would wait behind copies and garbage collection that
// hold a processor for 10 ms or more. A nil Controller always yields.
func (c *Controller) YieldForBatch() {
	if c == nil || !c.inBulk() {
		runtime.Gosched()
	}
}

func (c *Controller) inBulk() bool { return c.now().Add(bulkGrace) < kv.Instant(c.bulkDrained.Load()) }

// addBulk fills the bucket, whose level is stored as the time at which it will be empty, so that it
// drains without a timer. Each unit of work postpones that time by bulkWeight units. The cap makes
// the bulk state end at most bulkLasts after the work does.
func (c *Controller) addBulk(worked time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	drained := max(kv.Instant(c.bulkDrained.Load()), now).Add(bulkWeight * worked)
	c.bulkDrained.Store(int64(min(drained, now.Add(bulkGrace+bulkLasts))))
}
