package sweep

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// commitsMax limits the number of in-flight commits of a sweep.
	commitsMax = 16
	// commitTimeout limits the duration of a set of commits. Each set gets the whole time, or an
	// unavailable partition would keep the keys of other keyspaces from expiring.
	commitTimeout = 5 * time.Second
	// misfiledMin is the threshold for moving an index entry that came due too early. If its key
	// has more than this time left to live, the entry is rewritten with the correct due time, so
	// that sweeps skip it until then.
	misfiledMin = time.Second
	// clockMargin is added to every TTL so that no key expires early. It covers small corrections
	// of cluster time, which are not recorded as clock steps, and the age of the clock reading from
	// which the key's timestamp was derived (rule T6).
	clockMargin = kv.ClockDriftMax + 100*time.Millisecond
)

// settle deletes the expired keys among entries, and then deletes or moves their index entries. It
// does not report failures to delete keys, which a later sweep retries. The keys go first, so that
// a crash in between leaves only void entries, and never a key without its entry.
func (s *sweep) settle(entries []kv.Expiry) *kv.Error {
	if len(entries) == 0 {
		return nil
	}
	clock, err := s.clock()
	if err != nil {
		return err
	}
	now, misfiled := clock.Now, kv.MakeTimestamp(misfiledMin.Milliseconds(), 0)
	var due []kv.Expiry
	var changes []kv.Write // changes to the index
	// A faulty client can write two entries that move to the same index key, and a commit that
	// writes a key twice is always rejected.
	refiled := map[string]bool{}
	for _, e := range entries {
		switch end := clock.End(e.Lifetime()); {
		case e.Lease != 0, end <= now:
			// Entries with a lease are passed here only after the lease has ended.
			due = append(due, e)
		case end > now+misfiled && end > e.Due:
			changes = append(changes, s.drop(&e))
			if e.No&kv.ExpiryKept != 0 { // its start moves with Due, and must stay clear of future steps
				life := clock.Remaining(e.Lifetime())
				end = life.End
				e.TTL = life.Left
			}
			e.Due = end
			// The scan may have passed the new due time, because its end can be ahead of cluster time.
			s.low = min(s.low, e.Due)
			if key, value := e.Encode(); !refiled[string(key)] {
				refiled[string(key)] = true
				changes = append(changes, kv.Write{Kind: kv.WritePut, Key: s.index.FullKey(key), Value: value})
			}
		default:
			s.low = min(s.low, e.Due)
		}
	}
	for _, e := range s.remove(due, max(now, s.cluster.Times().Observed)) {
		changes = append(changes, s.drop(&e))
	}
	if len(changes) == 0 {
		return nil
	}
	return s.cluster.Commit([][]kv.Write{changes}, commitTimeout)[0]
}

// drop returns a write that deletes an index entry. It needs no condition, because the same entry
// is never written again.
func (s *sweep) drop(e *kv.Expiry) kv.Write {
	key, _ := e.Encode()
	return kv.Write{Kind: kv.WriteDelete, Key: s.index.FullKey(key)}
}

// clock returns the time against which expiration is checked. It is cluster time and not a
// timestamp, because timestamps run ahead after a change of the core's leader and do not reveal
// steps of cluster time.
func (s *sweep) clock() (*kv.ClusterTime, *kv.Error) {
	clock, err := s.cluster.ClusterTime()
	if err != nil {
		return nil, err
	}
	clock.Now = subtract(clock.Now, clockMargin)
	return clock, nil
}

// remove deletes each entry's key if it still has the entry's version, and returns the entries that
// are no longer needed. It deletes all keys of a partition in one commit. If any key has changed,
// that commit has no effect, and remove retries it without that key.
func (s *sweep) remove(due []kv.Expiry, now kv.Timestamp) (done []kv.Expiry) {
	s.known = nil // the list must be newer than the entries
	groups, done := s.group(due)
	for len(groups) > 0 {
		n := min(len(groups), commitsMax)
		commits := make([][]kv.Write, n)
		for i, g := range groups[:n] {
			commits[i] = g.deletions()
		}
		for i, err := range s.cluster.Commit(commits, commitTimeout) {
			g := groups[i]
			switch {
			case err == nil:
				done = append(done, g.entries...)
				s.cluster.Removed(g.entries, now)
			case err.Kind == kv.Expectation && len(g.entries) > 1:
				retry, void := s.narrow(g)
				groups, done = append(groups, retry...), append(done, void...)
			case err.Kind == kv.Expectation: // the key was rewritten or deleted
				done = append(done, g.entries...)
			default:
				s.postpone(g)
			}
		}
		groups = slices.DeleteFunc(groups[n:], func(g group) bool { // wait for each partition only once
			if s.failed[g.location] {
				s.postpone(g)
			}
			return s.failed[g.location]
		})
	}
	return done
}

// narrow returns smaller groups to retry after a commit has found a changed key, and the entries
// that are void. If the versions cannot be read, the groups are the two halves. Every result is
// smaller than g, so the retries end.
func (s *sweep) narrow(g group) (retry []group, void []kv.Expiry) {
	valid, void, _ := compare(s.cluster, g.entries)
	switch half := len(g.entries) / 2; {
	case len(void) == 0:
		retry = []group{{g.location, g.entries[:half]}, {g.location, g.entries[half:]}}
	case len(valid) > 0:
		retry = []group{{g.location, valid}}
	}
	return retry, void
}

// postpone leaves the entries for the next sweep, and makes this sweep skip their partition from
// now on.
func (s *sweep) postpone(g group) {
	s.failed[g.location] = true
	for _, e := range g.entries {
		if e.Lease != 0 {
			s.ended.Add(e.Lease)
		} else {
			s.low = min(s.low, e.Due)
		}
	}
}
