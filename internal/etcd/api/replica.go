package api

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// Replica is this node's replica of the keyspace. Its methods do not contact other nodes.
type Replica interface {
	// Store serves reads from the replica's applied state: a Range, a Digest, a read-only
	// Transaction, Changes, the State and the list of leases. Changes never wait. If the node has no
	// replica that can serve, the error is WrongPartition, NotLeader, Unavailable or Closed.
	Store
	// Leader returns the leader known to the replica, or 0. ok is false if the node has no replica.
	Leader(ctx context.Context) (leader kv.NodeID, ok bool)
}

func (o *Options) knownLeader(ctx context.Context) (leader kv.NodeID, ok bool) {
	if o.Replica == nil {
		return 0, false
	}
	return o.Replica.Leader(ctx)
}

// storeFunc adapts a function to Store.
type storeFunc func(context.Context, *kv.RevisionedRequest) (*kv.Response, *kv.Error)

// Ask calls f.
func (f storeFunc) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	return f(ctx, q)
}

var errNoReplica = kv.Errorf(kv.Unavailable, "this node has no replica of the keyspace: use another endpoint")

// askReplica sends a read to this node's replica. It returns errNoReplica if the node has no
// replica that can serve the read.
func (s *Server) askReplica(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	o := &s.options
	if o.Replica == nil || o.replicaIncomplete() {
		return nil, errNoReplica
	}
	a, err := guardedStore{o.Replica, o.Guard, o.Keyspace, true}.Ask(ctx, q)
	if err != nil && (err.Kind == kv.WrongPartition || err.Kind == kv.NotLeader || err.Kind == kv.Unavailable ||
		err.Kind == kv.Closed) {
		return nil, errNoReplica
	}
	return a, err
}

// replicaFirst sends a serializable read to this node's replica, and falls back to the store if the
// node has no replica.
func (s *Server) replicaFirst(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if a, err := s.askReplica(ctx, q); err != errNoReplica {
		return a, err
	}
	if q.Local && s.options.replicaIncomplete() { // the store would choose this node's replica too
		forwarded := *q
		forwarded.Local = false
		q = &forwarded
	}
	return s.options.Store.Ask(ctx, q)
}

// readSerializable serves a client's serializable read from a replica, unless that lacks a revision
// which this node has already returned. An etcd member responds only after it has applied a write,
// and clients rely on reading their own writes there. Without a leader, the replica's state has to
// do.
func (s *Server) readSerializable(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	returned := kv.Revision(s.newest.revision.Load())
	a, err := s.replicaFirst(ctx, q)
	behind := err != nil && err.Kind == kv.Future
	if err == nil && a.Revisioned != nil && (q.Range == nil || q.Range.Revision == 0) {
		behind = a.Revisioned.Revision < returned
	}
	if !behind || s.leader.absent.signal().Err() != nil {
		return a, err
	}
	linearizable := *q
	linearizable.Local = false
	return s.leaderFirst(ctx, &linearizable)
}

// leaderFirst sends a read to the leader, or to this node's replica while the leader is absent.
func (s *Server) leaderFirst(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	absent := s.leader.absent.signal()
	if absent.Err() == nil {
		present, release := until(ctx, absent)
		defer release()
		if a, err := s.options.Store.Ask(present, q); err == nil || absent.Err() == nil {
			return a, err
		}
	}
	if q.Changes != nil { // only a leader waits for changes
		applied := *q.Changes
		applied.Wait = 0
		q = &kv.RevisionedRequest{Changes: &applied}
	}
	return s.replicaFirst(ctx, q)
}

// knownState returns the keyspace's state without waiting for a quorum. It uses the leader's state
// if the leader responds promptly, then the local replica's, and then the latest state that this
// node received. Leader is 0 if the node knows of no leader.
func (s *Server) knownState(ctx context.Context) (*kv.Response, *kv.KeyspaceState, error) {
	absent := s.leader.absent.signal()
	leader, hasReplica := s.options.knownLeader(ctx)
	if absent.Err() == nil && (leader != 0 || !hasReplica) {
		prompt, cancel := context.WithTimeout(ctx, absentAfter)
		defer cancel()
		if a, state, err := s.state(prompt); err == nil {
			return a, state, nil
		}
		leader, hasReplica = s.options.knownLeader(ctx)
	}
	a, err := s.askReplica(ctx, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err == errNoReplica {
		a, err = s.leader.state.Load(), nil
		if a == nil {
			return s.state(ctx)
		}
	}
	if a, err := s.observeResponse(a, err); err != nil {
		return nil, nil, err
	} else if a.Revisioned.State == nil {
		return nil, nil, status(errIncompleteResponse)
	}
	state := *a.Revisioned.State
	if hasReplica || s.leader.lost.signal().Err() != nil {
		state.Leader = leader
	}
	return a, &state, nil
}
