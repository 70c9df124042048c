package sweep

import (
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// endedMax limits the number of ended leases that a shard tracks. Beyond it, the next sweep checks
// all of the shard's leases.
const endedMax = 10_000

// Ended is a set of leases that have ended. The zero value is empty.
type Ended struct {
	leases map[kv.LeaseID]bool
	all    bool // some ended leases were missed, so every lease in the index must be checked
}

// Add adds a lease to the set.
func (e *Ended) Add(l kv.LeaseID) {
	if e.leases == nil {
		e.leases = map[kv.LeaseID]bool{}
	}
	e.leases[l] = true
	if len(e.leases) > endedMax {
		e.Forget()
	}
}

// Forget discards the set and records that ended leases may have been missed, so that the next
// sweep checks all leases.
func (e *Ended) Forget() {
	e.leases = nil
	e.all = true
}

// Merge adds the leases in others to the set.
func (e *Ended) Merge(others Ended) {
	for l := range others.leases { // order does not matter for a set
		e.Add(l)
	}
	e.all = e.all || others.all
}

// lateWriteMax is how long after a lease ends a key can normally still be written under it, by a
// client that saw the lease before it sent the commit. A key whose commit takes even longer is
// found by the next full scan of the shard.
const lateWriteMax = kv.Instant(kv.RequestTimeoutDefault + time.Second)

// recheck schedules a second search for the keys of ended leases, to catch late writes.
type recheck struct {
	at    kv.Instant
	ended Ended
}

// due returns the leases whose keys should be searched for now: those that have ended since the
// last call, and those first searched for lateWriteMax ago.
func (x *Shard) due(now kv.Instant) (all Ended) {
	if x.ended.all || len(x.ended.leases) > 0 {
		x.rechecks = append(x.rechecks, recheck{now.Add(time.Duration(lateWriteMax)), x.ended})
		all.Merge(x.ended)
		x.ended = Ended{}
	}
	for len(x.rechecks) > 0 && now >= x.rechecks[0].at {
		all.Merge(x.rechecks[0].ended)
		x.rechecks = x.rechecks[1:]
	}
	return all
}

// Follower detects ended leases by following the deletions of their marker keys, which are deleted
// together with the leases.
type Follower struct {
	keyspace kv.KeyspaceID
	upTo     kv.Revision // revision up to which changes were processed; initially 0
}

// Follow returns the leases that have ended since the last call.
func (f *Follower) Follow(c Cluster) (ended Ended) {
	index, err := c.Leases()
	if err != nil {
		f.upTo = 0
		return ended
	}
	if index.ID != f.keyspace {
		*f = Follower{keyspace: index.ID}
	}
	start, end := kv.ExpiryMarks()
	marks := kv.Keys{Key: index.FullKey(start), End: index.FullKey(end)}
	for f.upTo != 0 {
		a, err := c.Revisioned(index, &kv.RevisionedRequest{Changes: &kv.Changes{Keys: marks, After: f.upTo}})
		// The changes were compacted or are too large, so restart from the current revision.
		if err != nil && (err.Kind == kv.TooOld || err.Kind == kv.Limit) {
			f.upTo = 0
			break
		}
		if err != nil {
			return ended
		}
		for i := range a.Changes {
			if c := &a.Changes[i]; c.Deleted {
				ended.Add(kv.MarkedLease(index.UserKey(c.Key)))
			}
		}
		over := a.Revision == f.upTo || len(a.Changes) == 0
		f.upTo = a.Revision
		if over {
			return ended
		}
	}
	// There is no position to follow from, so this read only obtains the current revision. Leases
	// that ended before it are left to a check of all leases.
	a, err := c.Revisioned(index, &kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: marks.Key}}})
	if err != nil {
		return ended
	}
	f.upTo = a.Revision
	ended.Forget()
	return ended
}

// sweepLeases deletes the keys of leases that have ended. It takes them out of the shard's set
// first, so after an error it makes the next sweep check all leases.
func (s *sweep) sweepLeases(whole bool) *kv.Error {
	ended := s.due(s.cluster.Times().Clock)
	if ended.all || whole {
		return s.sweepAllLeases()
	}
	for _, l := range slices.Sorted(maps.Keys(ended.leases)) {
		if err := s.all(kv.ExpiryLease(s.No, l), kv.PrefixEnd(kv.ExpiryLease(s.No, l))); err != nil {
			s.ended.Forget()
			return err
		}
	}
	return nil
}

// sweepAllLeases checks every lease that has entries in the shard, and deletes the keys of those
// that have ended. The index orders these entries by lease and before all timed ones, so it reads
// one entry of each lease and skips the rest.
func (s *sweep) sweepAllLeases() (err *kv.Error) {
	defer func() {
		if err != nil {
			s.ended.Forget()
		}
	}()
	for start := kv.ExpiryLease(s.No, 1); start != nil; {
		first, next, err := s.page(start, kv.ExpiryDue(s.No, 0), 1)
		if err != nil {
			return err
		}
		start = next
		if len(first) == 0 {
			continue
		}
		lease := first[0].Lease
		start = kv.PrefixEnd(kv.ExpiryLease(s.No, lease))
		over, err := s.over(lease)
		if err == nil && over {
			err = s.all(kv.ExpiryLease(s.No, lease), start)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// over reports whether a lease has ended.
func (s *sweep) over(l kv.LeaseID) (bool, *kv.Error) {
	index, err := s.cluster.Leases()
	if err != nil {
		// The leases keyspace was dropped. Once it is recreated without the old leases, they will
		// count as ended.
		if err.Kind == kv.NotFound {
			err = nil
		}
		return false, err
	}
	a, err := s.cluster.Revisioned(index, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: l}}})
	if err != nil {
		return false, err
	}
	return len(a.Leases) == 1 && a.Leases[0].TTL == 0, nil
}
