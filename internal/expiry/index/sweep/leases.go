package sweep

import (
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/leases"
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

// Follow returns the leases that have ended since the follower's last call.
func Follow(f *leases.Follower, c Cluster) (ended Ended) {
	if missed := f.Follow(c, ended.Add); missed {
		ended.Forget()
	}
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
		over, err := leases.Over(s.cluster, lease)
		if err == nil && over {
			err = s.all(kv.ExpiryLease(s.No, lease), start)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
