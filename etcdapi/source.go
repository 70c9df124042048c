package etcdapi

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// source chooses where the hub polls (rule R39). A busy keyspace is followed at this node's replica,
// so that the leader does not send each change a second time. Only the polling goroutine uses it.
type source struct {
	server      *Server
	askedLeader time.Time // when the leader last responded
	term        kv.Term   // of that response
	declined    time.Time // when a poll at the replica last made no progress
}

const (
	// replicaWait is how long a poll waits at the replica. Silence may mean that the replica has
	// stalled, and a keyspace with fewer changes costs its leader little.
	replicaWait = 50 * time.Millisecond
	// switchEvery is how long the hub stays with one source. It bounds the delay from a replica that
	// lags but makes progress, and keeps the leader's recent changes ready for a switch.
	switchEvery = 250 * time.Millisecond
)

// poll returns the next changes.
func (s *source) poll(ctx context.Context, q kv.Changes) (*kv.Response, *kv.Error) {
	// Leaders that cannot serve bounded requests also do not announce commits promptly.
	if q.Bounded && time.Since(s.askedLeader) < switchEvery && time.Since(s.declined) > switchEvery {
		local := q
		local.Wait = replicaWait
		if a, err := s.server.askReplica(ctx, &kv.Revised{Changes: &local}); err == nil && a.Revised.Revision > q.After {
			if a.Term != s.term { // a new leader keeps no changes in memory until it is asked
				s.askedLeader = time.Time{}
			}
			return a, nil
		}
		s.declined = time.Now()
	}
	a, err := s.server.leaderFirst(ctx, &kv.Revised{Changes: &q})
	if err == nil {
		s.askedLeader, s.term = time.Now(), a.Term
	}
	return a, err
}
