package sweep

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// pageEntries is how many entries of a shard are dealt with together.
	pageEntries = 512
	// lookBack is how far before the place where the last sweep ended the next one begins: clients are wrong about the time of a commit by
	// a second at most, and what was committed a moment ago may not have been seen.
	lookBack = 3 * time.Second
	// wholeEvery is the time from one look at a whole shard to the next.
	fullScanInterval = 5 * time.Minute
	// unreadableMax is how many entries that cannot be read are told of.
	unreadableMax = 100
)

// Shard is a part of the index, and how far it was swept.
type Shard struct {
	No       uint8
	ended    Ended     // leases that have ended, whose keys may still be there
	rechecks []recheck // in the order of their time
	// low: before it there is nothing left to do, but for what was filed wrongly.
	low     kv.Timestamp
	whole   kv.Instant // of the last look at all
	scanned bool       // there was one
	// unreadable are entries that were told of.
	unreadable map[string]bool
}

// Sweep deals with all that is due. ended are the leases that have ended since the last sweep.
func (x *Shard) Sweep(c Cluster, index kv.Keyspace, ended Ended) *kv.Error {
	x.ended.Merge(ended)
	t := c.Times()
	s := &sweep{Shard: x, cluster: c, index: index, low: t.Present, failed: map[location]bool{}}
	from, whole := subtract(x.low, lookBack), !x.scanned || time.Duration(t.Clock-x.whole) > fullScanInterval
	if whole {
		from = 0
	}
	if err := s.all(kv.ExpiryDue(x.No, from), kv.ExpiryDue(x.No, t.Present)); err != nil {
		return err
	}
	x.low = s.low
	if err := s.sweepLeases(whole); err != nil {
		return err
	}
	if whole {
		x.whole, x.scanned = c.Times().Clock, true
	}
	return nil
}

// back is a timestamp some time before another.
func subtract(t kv.Timestamp, d time.Duration) kv.Timestamp {
	return t - min(t, kv.MakeTimestamp(d.Milliseconds(), 0))
}

// sweep is one sweep of a shard.
type sweep struct {
	*Shard
	cluster Cluster
	index   kv.Keyspace
	low     kv.Timestamp           // the least Due of the entries that stay
	failed  map[location]bool      // their keys cannot be removed now
	known   map[kv.KeyspaceID]bool // all keyspaces that there are; nil: not asked for yet
}

// all deals with all entries between two keys of the index.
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

// page reads entries from a key of the index on; next is where to go on, nil at the end. What cannot be read is left alone: it may come from a
// newer kvd.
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

// skip tells of an entry that cannot be read, unless that was done.
func (s *sweep) skip(key []byte, why *kv.Error) {
	if s.unreadable[string(key)] || len(s.unreadable) >= unreadableMax {
		return
	}
	if s.unreadable == nil {
		s.unreadable = map[string]bool{}
	}
	s.unreadable[string(key)] = true
	s.cluster.Unreadable(key, why)
}
