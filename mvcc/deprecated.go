package mvcc

import "github.com/kvd-db/kvd/kv"

// Breathe is the first release's name for SetYield.
//
// Deprecated: Use SetYield.
func (r *Reader) Breathe(fn func()) { r.SetYield(fn) }

// RetainedFrom is the first release's name for GCThreshold.
//
// Deprecated: Use GCThreshold.
func (r *Reader) RetainedFrom(p kv.PartitionID) (kv.Timestamp, bool) { return r.GCThreshold(p) }

// RetainedFrom is the first release's name for GCThreshold.
//
// Deprecated: Use GCThreshold.
func (n Newest) RetainedFrom(p kv.PartitionID) (kv.Timestamp, bool) { return n.GCThreshold(p) }

// Told is the first release's name for CountHits.
//
// Deprecated: Use CountHits.
func (n Newest) Told(keys int) { n.CountHits(keys) }

// Replaces has no effect.
//
// Deprecated: Ingest looks up the span of the replaced replica itself.
func (s *SnapshotSink) Replaces(kv.Span) {}
