package console

import (
	"sync"
	"time"
)

// cache shares one result among concurrent callers, and reuses it for a limited time.
type cache[T any] struct {
	mu    sync.Mutex
	value T
	made  time.Time
}

// get returns the cached value, first recomputing it with renew if it is older than fresh. The
// caller must not modify the value. The lock is held during renew, so concurrent callers wait for
// one result instead of querying the cluster again.
func (c *cache[T]) get(fresh time.Duration, renew func(old T) T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.made) >= fresh {
		c.value = renew(c.value)
		c.made = time.Now()
	}
	return c.value
}
