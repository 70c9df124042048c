package session

import "github.com/kvd-db/kvd/kv"

// These are names of the first release, kept for the programs that use them.

// Call is one request on its way through retries.
//
// Deprecated: Use Retrier.
type Call = Retrier

// Place is one partition as the map knows it.
//
// Deprecated: Use Location.
type Place = Location

// Place is where the last copy was sent to.
//
// Deprecated: Use Location.
func (c *Retrier) Place() (*Location, bool) { return c.Location() }

// Hear takes note of a timestamp that came from a node.
//
// Deprecated: Use Observe.
func (s *Session) Hear(t kv.Timestamp) { s.Observe(t) }

// Heard is the newest timestamp heard of.
//
// Deprecated: Use Observed.
func (s *Session) Heard() kv.Timestamp { return s.Observed() }
