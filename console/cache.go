package console

import (
	"sync"
	"time"
)

// cache shares one result among all who ask while it is made, and for a while after.
type cache[T any] struct {
	mu    sync.Mutex
	value T
	made  time.Time
}

// get makes the value anew if it is older than fresh. The value is read only.
func (c *cache[T]) get(fresh time.Duration, renew func(old T) T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.made) >= fresh {
		c.value = renew(c.value)
		c.made = time.Now()
	}
	return c.value
}
