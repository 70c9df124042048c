package mvcc

import "sync/atomic"

// Lookups holds the hits and misses of a cache since Open.
type Lookups struct{ Hits, Misses int64 }

type lookupCounter struct{ hits, misses atomic.Int64 }

func (c *lookupCounter) load() Lookups { return Lookups{c.hits.Load(), c.misses.Load()} }
