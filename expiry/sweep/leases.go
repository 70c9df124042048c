package sweep

import (
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// endedMax is how many ended leases a shard remembers; if there are more, it looks at all its leases.
const endedMax = 10_000

// Ended are leases that have ended. The zero value has none.
type Ended struct {
	leases map[kv.LeaseID]bool
	all    bool // some were missed: all leases that entries name must be looked at
}

// Add adds a lease.
func (e *Ended) Add(l kv.LeaseID) {
	if e.leases == nil {
		e.leases = map[kv.LeaseID]bool{}
	}
	if e.leases[l] = true; len(e.leases) > endedMax {
		e.Forget()
	}
}

// Forget is for a while in which nobody listens.
func (e *Ended) Forget() { e.leases, e.all = nil, true }

// Merge adds others.
func (e *Ended) Merge(others Ended) {
	for l := range others.leases { // a set: the order does not matter
		e.Add(l)
	}
	e.all = e.all || others.all
}

// lateMax is how long after the end of a lease a key may still be written under it: the client had seen the lease before it sent the commit.
// One that waits longer than usual for that is found by a look at the whole shard.
const lateWriteMax = kv.Instant(kv.RequestTimeoutDefault + time.Second)

// secondLook is for leases that were looked at when they ended.
type recheck struct {
	at    kv.Instant
	ended Ended
}

// due is the leases whose keys are to be looked for now: those that have ended since the last time, and once more those of lateMax ago.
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

// Follower hears which leases have ended: their marks are deleted with them.
type Follower struct {
	keyspace kv.KeyspaceID
	upTo     kv.Revision // all changes up to it were heard of; 0: none yet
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
		a, err := c.Revised(index, &kv.Revised{Changes: &kv.Changes{Keys: marks, After: f.upTo}})
		if err != nil && (err.Kind == kv.TooOld || err.Kind == kv.Limit) { // these changes will never come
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
		if f.upTo = a.Revision; over {
			return ended
		}
	}
	a, err := c.Revised(index, &kv.Revised{Range: &kv.Range{Keys: kv.Keys{Key: marks.Key}}})
	if err != nil {
		return ended
	}
	f.upTo = a.Revision
	ended.Forget()
	return ended
}

// leased removes the keys of leases that have ended.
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

// everyLease looks at all leases that entries name.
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
		if start = next; len(first) == 0 {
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
		if err.Kind == kv.NotFound { // it was dropped: the next one, which has none of its leases, will settle it
			err = nil
		}
		return false, err
	}
	a, err := s.cluster.Revised(index, &kv.Revised{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: l}}})
	if err != nil {
		return false, err
	}
	return len(a.Leases) == 1 && a.Leases[0].TTL == 0, nil
}
