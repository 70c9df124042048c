package sweep

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// commitsMax is how many commits of a sweep are under way at most.
	commitsMax = 16
	// commitPatience is how long they may take.
	commitTimeout = 5 * time.Second
	// misfiledMin is how long before its time an entry is filed again, and not looked at until then.
	misfiledMin = time.Second
	// clockMargin is added to every TTL. It covers the drift that cluster time follows without a
	// record, and the age of the clock from which the key's timestamp was drawn (rule T6).
	clockMargin = kv.ClockDriftMax + 100*time.Millisecond
)

// settle removes the keys whose time is over, and the entries that are done with. An error is about the index.
func (s *sweep) settle(entries []kv.Expiry) *kv.Error {
	if len(entries) == 0 {
		return nil
	}
	clock, err := s.clock(entries)
	if err != nil {
		return err
	}
	now, misfiled := clock.Now, kv.MakeTimestamp(misfiledMin.Milliseconds(), 0)
	var due []kv.Expiry
	var changes []kv.Write // of the index
	// A faulty client can write two entries that belong in the same place, and a commit with a key twice would always be refused.
	refiled := map[string]bool{}
	for _, e := range entries {
		switch end := clock.End(&e); {
		case e.Lease != 0, end <= now: // only the entries of ended leases are settled
			due = append(due, e)
		case end > now+misfiled && end > e.Due:
			changes = append(changes, s.drop(&e))
			e.Due = end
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

// drop deletes an entry. Nobody writes the same one again, so it needs no condition.
func (s *sweep) drop(e *kv.Expiry) kv.Write {
	key, _ := e.Encode()
	return kv.Write{Kind: kv.WriteDelete, Key: s.index.FullKey(key)}
}

// clock returns the time by which entries are judged. Timestamps will not do if there is a choice:
// they are ahead after a change of the core's leader, and do not show the steps of cluster time.
func (s *sweep) clock(entries []kv.Expiry) (*kv.ClusterTime, *kv.Error) {
	t := s.cluster.Times()
	if c, ok := s.cluster.(TimedCluster); ok {
		clock, err := c.ClusterTime()
		if err != nil {
			return nil, err
		}
		if clock != nil {
			clock.Now = subtract(clock.Now, clockMargin)
			return clock, nil
		}
	}
	if !slices.ContainsFunc(entries, func(e kv.Expiry) bool { return e.End() > t.Observed && e.End() <= t.Present }) {
		return &kv.ClusterTime{Now: t.Observed}, nil
	}
	now, err := s.cluster.Draw(s.index.FullKey(kv.ExpiryDue(s.No, 0)))
	return &kv.ClusterTime{Now: now}, err
}

// remove deletes the keys of entries that still have the entries' versions, and returns the entries that are done with. All keys of a
// partition go in one commit. If one of them has another version by now, nothing has gone, and each half is tried.
func (s *sweep) remove(due []kv.Expiry, now kv.Timestamp) (done []kv.Expiry) {
	groups, done := s.group(due)
	end := s.cluster.Times().Clock.Add(commitTimeout)
	for len(groups) > 0 {
		n := min(len(groups), commitsMax)
		commits := make([][]kv.Write, n)
		for i, g := range groups[:n] {
			commits[i] = g.deletions()
		}
		for i, err := range s.cluster.Commit(commits, time.Duration(end-s.cluster.Times().Clock)) {
			g := groups[i]
			switch {
			case err == nil:
				done = append(done, g.entries...)
				s.cluster.Removed(g.entries, now)
			case err.Kind == kv.Expectation && len(g.entries) > 1:
				half := len(g.entries) / 2
				groups = append(groups, group{g.location, g.entries[:half]}, group{g.location, g.entries[half:]})
			case err.Kind == kv.Expectation: // it was written again, or deleted
				done = append(done, g.entries...)
			default:
				s.postpone(g)
			}
		}
		groups = groups[n:]
	}
	return done
}

// keep leaves entries for the next sweep; this one tries nothing more in their partition.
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
