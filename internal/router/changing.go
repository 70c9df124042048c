package router

import (
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// changing tracks keys that recently made a read without a timestamp fail: they were written during
// the read, so its responses were not valid at any common timestamp. Reads of these keys request a
// timestamp up front, because most would have to fall back to one anyway. For scans, the keyspace
// prefix stands in for the key.
type changing struct {
	mu    sync.Mutex
	until map[string]time.Time
}

const (
	changingFor     = time.Second // lifetime of an entry after its last update
	changingKeysMax = 1024        // the table is cleared at this size
)

func (c *changing) note(k kv.Key, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.until == nil || len(c.until) >= changingKeysMax {
		c.until = map[string]time.Time{}
	}
	c.until[string(k)] = now.Add(changingFor)
}

// among reports whether any of the keys changed recently.
func (c *changing) among(keys []kv.Key, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.until) == 0 {
		return false
	}
	for _, k := range keys {
		switch until, ok := c.until[string(k)]; {
		case !ok:
		case now.Before(until):
			return true
		default:
			delete(c.until, string(k))
		}
	}
	return false
}
