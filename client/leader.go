package client

import (
	"bytes"
	"context"
	"iter"
	"net/url"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// Leader returns the current leader, or nil if there is none. The Epoch of the result is the Token
// of its leadership. The leader may have changed by the time the call returns.
func (g *Group) Leader(ctx context.Context) (*Member, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	s, err := g.readLeader(ctx)
	return s.member(), typed(err)
}

// WatchLeader yields the current leader as Leader returns it, and yields again whenever the leader
// or its Data changes. Changes in quick succession may be coalesced. It keeps running while the
// cluster is unreachable. When ctx ends, it yields an error and stops.
func (g *Group) WatchLeader(ctx context.Context) iter.Seq2[*Member, error] {
	return func(yield func(*Member, error) bool) {
		s, err := g.readLeader(ctx)
		for changed := true; err == nil; {
			if changed {
				if !yield(s.member(), nil) {
					return
				}
			}
			before := s.leader
			if err = g.awaitLeaderChange(ctx, s); err == nil {
				s, err = g.readLeader(ctx)
			}
			changed = s.leader.Epoch != before.Epoch || !bytes.Equal(s.leader.Data, before.Data)
		}
		yield(nil, typed(err))
	}
}

// leaderState is the leader of a group at one revision.
type leaderState struct {
	leader   Member // zero if there is none
	space    kv.Keyspace
	revision kv.Revision
	keys     []kv.Keys // the keys that the state was read from
}

// member returns a copy of the leader, or nil if there is none.
func (s *leaderState) member() *Member {
	if s.leader.Epoch == 0 {
		return nil
	}
	return &Member{Name: s.leader.Name, Data: bytes.Clone(s.leader.Data), Epoch: s.leader.Epoch}
}

// readLeader reads the oldest candidate and its member record at one revision.
func (g *Group) readLeader(ctx context.Context) (s leaderState, err *kv.Error) {
	if err := g.check(); err != nil {
		return s, err
	}
	a, err := g.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		s.space = ks
		s.keys = []kv.Keys{withPrefix(ks, g.elections())}
		return &kv.RevisionedRequest{Range: &kv.Range{
			Keys: s.keys[0], Sort: kv.SortCreateRevision, Limit: 1,
			Uncounted: true,
		}}
	})
	if err != nil {
		return s, err
	}
	s.revision = a.Revision
	if len(a.Result.Rows) == 0 {
		return s, nil
	}
	first := &a.Result.Rows[0]
	s.leader = Member{Name: string(first.Value), Epoch: uint64(first.CreateRevision)}
	a, err = g.shared.revise(ctx, 0, func(ks kv.Keyspace) *kv.RevisionedRequest {
		s.keys = append(s.keys[:1], kv.Keys{Key: ks.FullKey([]byte(g.members() + url.PathEscape(s.leader.Name)))})
		return &kv.RevisionedRequest{Range: &kv.Range{Keys: s.keys[1], Revision: s.revision, Uncounted: true}}
	})
	switch {
	case err != nil && (err.Kind == kv.TooOld || err.Kind == kv.Future): // compacted or recreated meanwhile
		return g.readLeader(ctx)
	case err != nil:
		return leaderState{}, err
	case len(a.Result.Rows) > 0:
		s.leader.Data = bytes.Clone(a.Result.Rows[0].Value)
	}
	return s, nil
}

// awaitLeaderChange blocks until one of the keys behind s changes, or until their changes are no
// longer available.
func (g *Group) awaitLeaderChange(ctx context.Context, s leaderState) *kv.Error {
	var polls sync.WaitGroup
	defer polls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan *kv.Error, len(s.keys))
	for _, keys := range s.keys {
		polls.Go(func() {
			for after := s.revision; ; {
				a, ok, err := g.shared.changes(ctx, s.space, keys, after)
				if err != nil || !ok || len(a.Changes) > 0 {
					results <- err
					return
				}
				after = a.Revision
			}
		})
	}
	return <-results
}
