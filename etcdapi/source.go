package etcdapi

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// source chooses where the hub polls (rule R39). A busy keyspace is followed at this node's replica,
// so that the leader does not send each change a second time. Only the polling goroutine uses it.
type source struct {
	server *Server
	local  bool        // polls go to the replica until the period ends
	began  time.Time   // start of the period
	from   kv.Revision // the hub's position at that time
	term   kv.Term     // the leader's term at that time
}

const (
	// busyRevisionsPerSecond is the rate from which the replica is used. Fewer changes cost the leader
	// little, and arrive sooner from there, because they need not wait for this node's disk.
	busyRevisionsPerSecond = 500
	// replicaWait is how long a poll waits at the replica, whose silence may mean that it has stalled.
	replicaWait = 50 * time.Millisecond
	// sourcePeriod is how long the hub stays with one source. Each period ends with a poll at the
	// leader. That bounds the delay from a replica that lags, and keeps the leader ready to take over.
	sourcePeriod = 250 * time.Millisecond
)

// poll returns the next changes.
func (s *source) poll(ctx context.Context, q kv.Changes) (*kv.Response, *kv.Error) {
	if s.local && time.Since(s.began) < sourcePeriod {
		brief := q
		brief.Wait = replicaWait
		a, err := s.server.askReplica(ctx, &kv.Revised{Changes: &brief})
		if err == nil && a.Revised.Revision > q.After {
			s.local = a.Term == s.term // a new leader keeps no changes in memory until it is asked
			return a, nil
		}
		s.local = false
	}
	a, err := s.server.leaderFirst(ctx, &kv.Revised{Changes: &q})
	if elapsed := time.Since(s.began); err == nil && elapsed >= sourcePeriod {
		// Leaders that cannot serve bounded requests also do not announce commits promptly.
		s.local = q.Bounded && float64(a.Revised.Revision-s.from) >= busyRevisionsPerSecond*elapsed.Seconds()
		s.began, s.from, s.term = time.Now(), a.Revised.Revision, a.Term
	}
	return a, err
}
