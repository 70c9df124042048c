package routing

import "github.com/kvd-db/kvd/kv"

// This file keeps names from the first release for backward compatibility.

// Call drives one request through its retries.
//
// Deprecated: Use Retrier.
type Call = Retrier

// Place is the map's entry for one partition.
//
// Deprecated: Use Location.
type Place = Location

// Place returns the partition that the request was last sent to.
//
// Deprecated: Use Location.
func (c *Retrier) Place() (*Location, bool) { return c.Location() }

// Hear records a timestamp received from a node.
//
// Deprecated: Use Observe.
func (s *Session) Hear(t kv.Timestamp) { s.Observe(t) }

// Heard returns the newest timestamp received from a node.
//
// Deprecated: Use Observed.
func (s *Session) Heard() kv.Timestamp { return s.Observed() }
