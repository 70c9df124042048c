// Package leases finds out when the leases of a node's keys end (rule T31 of docs/design/expiry.md). It reads
// no clock and starts no goroutine. Package expiry drives it on a real cluster, and the simulator on a
// simulated one.
//
// A client attaches a marker key to a lease before it binds a key to that lease. The marker is deleted when
// the lease ends, so one feed of changes covers all leases.
package leases

import (
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Cluster gives access to the leases. Any call may take a long time.
type Cluster interface {
	// Leases returns the keyspace kv.KeyspaceLeases, or a NotFound error if it does not exist.
	Leases() (kv.Keyspace, *kv.Error)
	// Revisioned sends a request to that keyspace.
	Revisioned(leases kv.Keyspace, q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error)
}

// Concurrent is a Cluster whose calls may overlap. Without it, a Watcher looks up one lease per round trip,
// and clients can grant them faster.
type Concurrent interface {
	Cluster
	// Together calls f concurrently with the numbers from 0 to n-1, and waits for all calls.
	Together(n int, f func(int))
}

// lookupsMax limits the lookups of one Poll, which are all in flight at once.
const lookupsMax = 256

// Watcher watches a set of leases. The zero value watches none.
type Watcher struct {
	follower Follower
	watched  map[kv.LeaseID]bool
	// unchecked lists the watched leases that may have ended before the follower's position.
	unchecked []kv.LeaseID
}

// Watch adds leases to the set.
func (w *Watcher) Watch(all []kv.LeaseID) {
	if w.watched == nil {
		w.watched = map[kv.LeaseID]bool{}
	}
	for _, l := range all {
		if !w.watched[l] {
			w.watched[l] = true
			w.unchecked = append(w.unchecked, l)
		}
	}
}

// Poll removes and returns the leases that have ended. again is true if it should be called again at once.
// It sends no request while the set is empty.
func (w *Watcher) Poll(c Cluster) (ended []kv.LeaseID, again bool) {
	if len(w.watched) == 0 {
		*w = Watcher{}
		return nil, false
	}
	end := func(l kv.LeaseID) {
		if w.watched[l] {
			delete(w.watched, l)
			ended = append(ended, l)
		}
	}
	if missed := w.follower.Follow(c, end); missed {
		w.unchecked = slices.Sorted(maps.Keys(w.watched))
	}
	batch := w.unchecked[:min(len(w.unchecked), lookupsMax)]
	var failed []kv.LeaseID
	for i, x := range lookUp(c, batch) {
		if !x.answered {
			failed = append(failed, batch[i])
		} else if x.over {
			end(batch[i])
		}
	}
	w.unchecked = append(failed, w.unchecked[len(batch):]...)
	return ended, len(failed) == 0 && len(w.unchecked) > 0
}

type lookup struct{ answered, over bool }

// lookUp calls Over for each lease. Unless the calls overlap, it stops at the first error.
func lookUp(c Cluster, all []kv.LeaseID) []lookup {
	results := make([]lookup, len(all))
	ask := func(i int) {
		over, err := Over(c, all[i])
		results[i] = lookup{answered: err == nil, over: over}
	}
	if c, ok := c.(Concurrent); ok {
		c.Together(len(all), ask)
		return results
	}
	for i := range all {
		ask(i)
		if !results[i].answered {
			break
		}
	}
	return results
}

// Over reports whether a lease has ended. It has not while the keyspace of the leases is missing, which a
// restore may yet create.
func Over(c Cluster, l kv.LeaseID) (bool, *kv.Error) {
	space, err := c.Leases()
	if err != nil && err.Kind == kv.NotFound {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	a, err := c.Revisioned(space, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: l}}})
	if err != nil {
		return false, err
	}
	return len(a.Leases) == 1 && a.Leases[0].TTL == 0, nil
}

// Follower follows the deletions of the markers.
type Follower struct {
	keyspace kv.KeyspaceID
	upTo     kv.Revision // revision up to which changes were processed; initially 0
}

// Follow calls ended with the leases that have ended since the last call. It returns true if it has started
// from the present instead, so that the caller must look up its leases.
func (f *Follower) Follow(c Cluster, ended func(kv.LeaseID)) (missed bool) {
	space, err := c.Leases()
	if err != nil {
		f.upTo = 0
		return false
	}
	if space.ID != f.keyspace {
		*f = Follower{keyspace: space.ID}
	}
	start, end := kv.ExpiryMarks()
	marks := kv.Keys{Key: space.FullKey(start), End: space.FullKey(end)}
	for f.upTo != 0 {
		a, err := c.Revisioned(space, &kv.RevisionedRequest{Changes: &kv.Changes{Keys: marks, After: f.upTo}})
		// The changes were compacted or are too large, so restart from the current revision.
		if err != nil && (err.Kind == kv.TooOld || err.Kind == kv.Limit) {
			f.upTo = 0
			break
		}
		if err != nil {
			return false
		}
		for i := range a.Changes {
			if c := &a.Changes[i]; c.Deleted {
				ended(kv.MarkedLease(space.UserKey(c.Key)))
			}
		}
		over := a.Revision == f.upTo || len(a.Changes) == 0
		f.upTo = a.Revision
		if over {
			return false
		}
	}
	// There is no position to follow from, so this read only obtains the current revision.
	a, err := c.Revisioned(space, &kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: marks.Key}}})
	if err != nil {
		return false
	}
	f.upTo = a.Revision
	return true
}
