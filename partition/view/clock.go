package view

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/limits"
)

const (
	// ClockMargin is added to every TTL so that no key expires early. It covers small corrections of
	// cluster time, which are not recorded as steps, and the age of the clock reading from which the key's
	// timestamp was derived (rule T6).
	ClockMargin = kv.ClockDriftMax + 100*time.Millisecond
	// OverdueAfter is how long a version must have been due until scans refuse to return it. Leaders
	// normally delete it sooner, so that scans need not wait.
	OverdueAfter = time.Second
)

// Clock is a node's knowledge of cluster time at one moment (rule T24). It is immutable. No TTL ends by
// a nil Clock.
type Clock struct {
	Time *kv.ClusterTime // the core's last description; nil before the first
	// Now is a lower bound on cluster time, less ClockMargin. It is 0 while Time is nil.
	Now kv.Timestamp
	// Wall is the time that the wall clocks claim, less ClockMargin, while Time is nil or an outage is in
	// doubt. Otherwise it is 0.
	Wall kv.Timestamp
}

// Due reports whether the TTL of l has elapsed. l must have an explicit Start, here and below.
func (c *Clock) Due(l kv.Lifetime) bool { return c != nil && l.TTL != 0 && c.Time.End(l) <= c.Now }

// Overdue returns the latest end of the versions that a read of the present at a timestamp must not return.
func (c *Clock) Overdue(at kv.Timestamp) kv.Timestamp {
	return min(c.Now, at.Add(-ClockMargin)).Add(-OverdueAfter)
}

// IsOverdue reports whether a read of the present at a timestamp must not return a version with lifetime l.
func (c *Clock) IsOverdue(l kv.Lifetime, at kv.Timestamp) bool {
	return c.Due(l) && c.Time.End(l) <= c.Overdue(at)
}

// Doubts reports whether the TTL of l has elapsed only if the wall clocks are right, so that a read at
// a timestamp can report neither the key's value nor its absence (rule T15).
func (c *Clock) Doubts(l kv.Lifetime, at kv.Timestamp) bool {
	switch {
	case c == nil || c.Wall == 0 || l.TTL == 0:
		return false
	case c.Time == nil:
		// A timestamp that lags far behind may be the present, after an outage in doubt.
		return l.End() <= c.Wall && (l.End() <= at || at.Add(kv.OutageTrustedMax/2) < c.Wall)
	}
	return c.Time.DoubtedBetween(l.Start, at) && c.Time.ClaimedEnd(l) <= c.Wall && !c.Due(l)
}

// Unstepped returns the earliest kv.Lifetime.End of a TTL that elapses at or after t.
func (c *Clock) Unstepped(t kv.Timestamp) kv.Timestamp {
	for _, s := range c.Time.Steps {
		t = t.Add(-max(s.By, 0))
	}
	return t
}

// Doubt returns the error for a request that depends on a version in doubt.
func (c *Clock) Doubt(p kv.PartitionID) *kv.Error {
	why := "the wall clocks show a long outage, which is not confirmed yet"
	if c.Time == nil {
		why = "this node has not learned cluster time yet"
	}
	e := kv.Errorf(kv.Unavailable, "a key may have expired: %s", why).
		WithRemedy("; the request had no effect; try again, or run kvcli status for details")
	e.Partition = p
	return e
}

// Undated reports whether the task reads the present without a timestamp from its client.
func (t *Task) Undated() bool {
	if t.Read != nil {
		return t.Read.Timestamp == 0 && t.Read.NotBefore == 0
	}
	return t.Scan.Timestamp == 0 && t.Scan.NotBefore == 0
}

// Lagging returns the error for a read of the present that would return keys which have expired. A request
// without a timestamp can be repeated as it is.
func (t *Task) Lagging() *kv.Error {
	e := kv.Errorf(kv.TooOld, "keys that expired before %v were deleted only later", t.At).
		WithRemedy("; read again at a newer timestamp")
	if t.Undated() {
		e = kv.Errorf(kv.Unavailable, "partition %d is still deleting expired keys that the request would return", t.Partition).
			WithRemedy("; try again")
	}
	e.What = kv.OverdueRule
	e.Partition = t.Partition
	return e
}

// forces reports whether a read by name must have a version with a TTL deleted instead of returning it.
func (t *Task) forces(l kv.Lifetime) bool {
	switch {
	case t.Follow != nil || !t.Clock.Due(l):
		return false
	case t.Undated():
		return true
	}
	return t.Read.Present && t.Clock.IsOverdue(l, t.At)
}

// screenScan returns an error if the span of a scan has a key that is overdue, or if its page may have one
// that is in doubt. resume is where the page ends.
//
// It checks the whole span for the former, because a scan that has returned rows cannot start over.
func (t *Task) screenScan(r *mvcc.Reader, resume kv.Key) error {
	c, q := t.Clock, t.Scan
	switch overdue, err := t.appendOverdue(nil, r, q.Span, t.At, 1); {
	case err != nil:
		return err
	case overdue != nil:
		return t.Lagging()
	case c == nil || c.Wall == 0:
		return nil
	}
	a := mvcc.ExpiringArgs{Span: q.Span, To: c.Wall}
	if resume != nil && q.Reverse {
		a.Span.Start = resume
	} else if resume != nil {
		a.Span.End = resume
	}
	found := false
	_, err := r.FindExpiring(a, func(x mvcc.Expiring) bool {
		found = c.Doubts(x.Life, t.At)
		return !found
	})
	if found {
		return c.Doubt(t.Partition)
	}
	return err
}

// appendOverdue appends the keys of a span that are overdue at a timestamp, until there are limit keys. It
// searches only if the leader's deletions lag.
func (t *Task) appendOverdue(
	keys []kv.Key, r *mvcc.Reader, s kv.Span, at kv.Timestamp, limit int,
) ([]kv.Key, error) {
	if t.Unswept == nil || len(keys) >= limit {
		return keys, nil
	}
	a := mvcc.ExpiringArgs{Span: s, From: t.Clock.Unstepped(*t.Unswept), To: t.Clock.Overdue(at)}
	_, err := r.FindExpiring(a, func(x mvcc.Expiring) bool {
		if t.Clock.IsOverdue(x.Life, at) {
			keys = append(keys, x.Key)
		}
		return len(keys) < limit
	})
	return keys, err
}

// dateLifetime sets the time at which a row's TTL elapses, if the row carries one.
func (t *Task) dateLifetime(row *kv.Row) *kv.Error {
	switch {
	case row.Life == nil || row.Life.TTL == 0:
	case t.Clock == nil || t.Clock.Time == nil:
		return limits.KeyError(kv.Unavailable, row.Key, "this node has not learned cluster time yet").
			WithRemedy("; try again")
	default:
		row.Life.Ends = t.Clock.Time.End(row.Life.Lifetime)
	}
	return nil
}
