package router

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A partition refuses a read of the present that would return keys whose deletion is overdue (rule T28). This
// file repeats such a read at a newer timestamp.

// startsOver reports whether the router chooses the timestamp of a read, and so can repeat it.
func (r *Router) startsOver(from From) bool {
	return from.undated() && r.ClusterVersion() >= kv.VersionSafeDefaults
}

// untilSwept calls read until it meets no overdue keys, or the request's time is up.
func (r *Router) untilSwept(ctx context.Context, read func() *kv.Error) *kv.Error {
	err := read()
	if !err.Overdue() {
		return err
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	for failures := 0; err.Overdue(); failures++ {
		if !r.Wait(ctx, r.Jitter(failures)) {
			return r.contextError(ctx, kv.Errorf(kv.Unavailable, "expired keys in the range are still being deleted"))
		}
		err = read()
	}
	return err
}

// beginPresent is like begin, and starts over for as long as it meets overdue keys. A scan can no longer do so
// once it has returned a row, so a later partition refuses such keys only if the caller has set From.Present.
func (s *Scan) beginPresent() *kv.Error {
	q := &s.query
	if !s.router.startsOver(q.From) {
		return s.begin()
	}
	defer func(wanted bool) { q.Present = wanted }(q.Present)
	q.Present = true
	return s.router.untilSwept(s.ctx, func() *kv.Error {
		err := s.begin()
		if err == nil {
			err = s.screenAhead()
		}
		if err.Overdue() {
			s.endCursors()
			s.all = nil
			s.at = 0
		}
		return err
	})
}

// screenAheadMax limits the wait for partitions that a scan may never reach.
const screenAheadMax = 500 * time.Millisecond

// screenAhead asks the next parallelMax partitions of a range whether they have overdue keys, unless the first
// page suffices. The first pages of a hash keyspace cover all its partitions.
func (s *Scan) screenAhead() *kv.Error {
	q := s.query
	if q.Keyspace.Scheme == kv.SchemeHash || len(s.all) == 0 {
		return nil
	}
	c := s.all[0]
	if c.rest.IsEmpty() || q.Limit > 0 && len(c.rows) >= q.Limit {
		return nil
	}
	s.router.mu.Lock()
	ahead := s.router.session.Map.Cut(c.rest)
	s.router.mu.Unlock()
	if q.Reverse {
		slices.Reverse(ahead)
	}
	if c.screened && len(ahead) > 0 {
		ahead = ahead[1:]
	}
	if len(ahead) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, screenAheadMax)
	defer cancel()
	q.KeysOnly = true
	q.Borrow = false
	var probes []fetch
	for _, span := range ahead[:min(len(ahead), parallelMax)] {
		probes = append(probes, s.router.fetch(ctx, &q, span, s.at, 1, false))
	}
	var overdue *kv.Error
	for _, f := range probes {
		if err := f.page(ctx).err; err.Overdue() {
			overdue = err
		}
	}
	return overdue
}
