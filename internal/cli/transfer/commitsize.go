package transfer

import (
	"sync"
	"time"
)

const (
	// commitBytesFirst lets the first commits of all workers pass a slow link in a few seconds.
	commitBytesFirst = 8 << 10
	// commitBytesMin is about one packet. A smaller commit would be no faster.
	commitBytesMin = 1 << 10
	// commitSlow is below the time after which the client sends a request again.
	commitSlow = 2 * time.Second
)

// commitSize adapts the size of an import's commits to the time that they take. On a slow link or a
// throttled partition, full batches from all workers would exceed their timeouts in every attempt.
type commitSize struct {
	slow time.Duration // a commit that takes this long is too large, and one that takes half as long is not

	mu    sync.Mutex
	bytes int64
}

func newCommitSize(timeout time.Duration) *commitSize {
	return &commitSize{slow: min(commitSlow, timeout/4), bytes: commitBytesFirst}
}

// fit returns the first jobs that one commit may have, at least one, and their size.
func (c *commitSize) fit(jobs []job) (_ []job, bytes int64) {
	c.mu.Lock()
	limit := c.bytes
	c.mu.Unlock()
	for i := range jobs {
		if i > 0 && bytes+jobs[i].held > limit {
			return jobs[:i], bytes
		}
		bytes += jobs[i].held
	}
	return jobs, bytes
}

// adapt records a commit. The new limit follows that commit's size and not the current limit, so that
// concurrent commits change it once.
func (c *commitSize) adapt(bytes int64, took time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case took >= c.slow:
		c.bytes = min(c.bytes, max(bytes/2, commitBytesMin))
	case took < c.slow/2 && err == nil:
		c.bytes = max(c.bytes, min(2*bytes, batchBytes))
	}
}
