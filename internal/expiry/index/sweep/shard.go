package sweep

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// pageEntries is the number of index entries processed in one batch.
	pageEntries = 512
	// lookBack is how far each sweep overlaps the previous one. Clients misjudge the time of a
	// commit by up to a second, and the previous sweep may have missed very recent commits.
	lookBack = 3 * time.Second
	// fullScanInterval is the interval between full scans of a shard.
	fullScanInterval = 5 * time.Minute
	// unreadableMax limits the number of undecodable entries that are reported.
	unreadableMax = 100
)

// Shard is one part of the expiry index, together with the progress of its sweeps.
type Shard struct {
	No       uint8
	ended    Ended     // ended leases that may still have keys
	rechecks []recheck // in time order
	// low is the due time before which all index entries have been processed, except those that a
	// client wrote with a due time that had already been swept.
	low kv.Timestamp
	// issued is the newest timestamp that the oracle was known to have issued before the last sweep.
	// Unlike low, it is never ahead of the oracle, so entries written since come due after it (T14).
	issued  kv.Timestamp
	whole   kv.Instant // time of the last full scan
	scanned bool       // whether a full scan has completed
	// unreadable holds the undecodable entries that were already reported.
	unreadable map[string]bool
}

// Sweep processes all entries that are due. ended holds the leases that have ended since the last
// sweep. The position advances only after the timed entries were scanned without an error, and
// never past an entry that was left for later.
func (x *Shard) Sweep(c Cluster, index kv.Keyspace, ended Ended) *kv.Error {
	x.ended.Merge(ended)
	t := c.Times()
	s := &sweep{Shard: x, cluster: c, index: index, low: t.Present, failed: map[location]bool{}}
	from := subtract(min(x.low, x.issued), lookBack)
	whole := !x.scanned || time.Duration(t.Clock-x.whole) > fullScanInterval
	if whole {
		from = 0
	}
	if err := s.all(kv.ExpiryDue(x.No, from), kv.ExpiryDue(x.No, t.Present)); err != nil {
		return err
	}
	x.low = s.low
	x.issued = t.Observed
	if err := s.sweepLeases(whole); err != nil {
		return err
	}
	if whole {
		x.whole = c.Times().Clock
		x.scanned = true
	}
	return nil
}

// Swept returns the due time before which the last complete sweep has processed all entries, or 0.
func (x *Shard) Swept() kv.Timestamp { return x.low }

// subtract returns the timestamp d before t, or 0 if that would underflow.
func subtract(t kv.Timestamp, d time.Duration) kv.Timestamp {
	return t - min(t, kv.MakeTimestamp(d.Milliseconds(), 0))
}

// sweep holds the state of one sweep of a shard.
type sweep struct {
	*Shard
	cluster Cluster
	index   kv.Keyspace
	low     kv.Timestamp           // earliest due time among the entries left for a later sweep
	failed  map[location]bool      // partitions whose keys cannot be deleted now
	known   map[kv.KeyspaceID]bool // all existing keyspaces; nil until loaded
	quiet   bool                   // undecodable entries are not reported
}

// all processes all index entries from start up to end.
func (s *sweep) all(start, end []byte) *kv.Error {
	for start != nil {
		entries, next, err := s.page(start, end, pageEntries)
		if err == nil {
			err = s.settle(entries)
		}
		if err != nil {
			return err
		}
		start = next
	}
	return nil
}

// page reads up to limit index entries from start. next is the key at which to continue, or nil at
// the end. Undecodable entries are left in place, because a newer kvd may have written them.
func (s *sweep) page(start, end []byte, limit int) (entries []kv.Expiry, next []byte, err *kv.Error) {
	rows, err := s.cluster.Scan(kv.Span{Start: s.index.FullKey(start), End: s.index.FullKey(end)}, limit)
	if err != nil {
		return nil, nil, err
	}
	for i := range rows {
		key := s.index.UserKey(rows[i].Key)
		e, bad := kv.DecodeExpiry(key, rows[i].Value, rows[i].Version)
		if bad != nil {
			s.skip(key, kv.AsError(bad))
			continue
		}
		entries = append(entries, e)
	}
	if len(rows) == limit {
		next = s.index.UserKey(rows[limit-1].Key.Next())
	}
	return entries, next, nil
}

// skip reports an undecodable entry, unless it was already reported or unreadableMax is reached.
func (s *sweep) skip(key []byte, why *kv.Error) {
	if s.quiet || s.unreadable[string(key)] || len(s.unreadable) >= unreadableMax {
		return
	}
	if s.unreadable == nil {
		s.unreadable = map[string]bool{}
	}
	s.unreadable[string(key)] = true
	s.cluster.Unreadable(key, why)
}
