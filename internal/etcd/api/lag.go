package api

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Every node forwards reads to the leader, so a successful read says nothing about the node's own
// replica. Health checks and Status therefore compare that replica with the leader (rule O12).

const (
	// healthLagMax is how long a health check waits for this node to catch up. It ends before
	// etcdctl's timeout of 5 s, so that the check fails with its reason.
	healthLagMax = 4 * time.Second
	// statusLagMax is how long Status waits for this node's replica. A follower learns of a commit
	// slightly after the leader, and a client expects Status to cover the write that it just made.
	statusLagMax = 500 * time.Millisecond
	// lagPollMax is the longest pause between two looks at the replica.
	lagPollMax = 50 * time.Millisecond
)

// logPosition holds the indexes of a replica.
type logPosition struct{ commit, applied kv.LogIndex }

// rejoining reports whether the node has not been ready since it started.
func (o *Options) rejoining() bool {
	if o.Rejoined == nil {
		return false
	}
	select {
	case <-o.Rejoined:
		return false
	default:
		return true
	}
}

// position returns the indexes of this node's replica. A node that is not meant to have a replica
// stands for the leader, and returns the leader's index.
func (o *Options) position(ctx context.Context, leader kv.LogIndex) (logPosition, *kv.Error) {
	if o.Indexes == nil {
		return logPosition{leader, leader}, nil
	}
	commit, applied, err := o.Indexes(ctx)
	switch {
	case err == nil:
		return logPosition{commit, applied}, nil
	case err.Kind != kv.WrongPartition:
		return logPosition{}, err
	case o.joining(): // its replica may be yet to come
		return logPosition{}, nil
	}
	return logPosition{leader, leader}, nil
}

// awaitApplied waits until this node's replica has applied the leader's index, or until the
// deadline, and returns the replica's position. The index is fixed, so a replica that keeps pace
// reaches it under any load.
func (o *Options) awaitApplied(ctx context.Context, leader kv.LogIndex, deadline time.Time) (logPosition, *kv.Error) {
	for pause := time.Millisecond; ; pause = min(2*pause, lagPollMax) {
		own, err := o.position(ctx, leader)
		if err != nil || own.applied >= leader || time.Now().After(deadline) {
			return own, err
		}
		if !sleep(ctx, pause) {
			return own, err
		}
	}
}

// lag describes what this node lacks, or returns "" if it has, or soon reaches, all that the
// keyspace's leader has applied. The caller's rights do not matter, because etcdctl takes a denied
// read for health.
func (o *Options) lag(ctx context.Context) (string, *kv.Error) {
	if o.Indexes == nil {
		return "", nil
	}
	deadline := time.Now().Add(healthLagMax)
	a, err := o.Store.Ask(unmetered(asNode(ctx)), &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if err != nil {
		return "", err
	}
	if a.Revisioned == nil || a.Revisioned.State == nil {
		return "", errIncompleteResponse
	}
	leader := a.Revisioned.State.Index
	own, err := o.awaitApplied(ctx, leader, deadline)
	switch {
	case err != nil:
		return "", err
	case own.applied == 0 && o.Name == "": // placement gives the nodes of kvd start new replicas at any time
		return "", nil
	case own.applied < leader:
		return fmt.Sprintf(
			"this member is catching up, and has applied %d of %d log entries: wait, or use another endpoint",
			own.applied, leader), nil
	case !o.awaitRejoined(ctx, deadline):
		return "this member has not caught up with the cluster since its start: wait, or use another endpoint", nil
	}
	return "", nil
}

// awaitRejoined reports whether the node has been ready since its start, or becomes so before the
// deadline. That covers its other replicas, such as the core's, and its right to vote.
func (o *Options) awaitRejoined(ctx context.Context, deadline time.Time) bool {
	if o.rejoining() {
		select {
		case <-o.Rejoined:
		case <-ctx.Done():
		case <-time.After(time.Until(deadline)):
		}
	}
	return !o.rejoining()
}

// ownState is knownState with the position of this node's replica. If that replica does not reach
// the leader within wait, the revision and the sizes are its own too.
func (s *Server) ownState(
	ctx context.Context, wait time.Duration,
) (*kv.Response, *kv.KeyspaceState, logPosition, error) {
	a, state, err := s.knownState(ctx)
	if err != nil {
		return nil, nil, logPosition{}, err
	}
	own, failed := s.options.awaitApplied(ctx, state.Index, time.Now().Add(wait))
	if failed != nil {
		return nil, nil, logPosition{}, status(failed)
	}
	if own.applied >= state.Index {
		return a, state, own, nil
	}
	local, failed := s.askReplica(ctx, &kv.RevisionedRequest{State: &kv.StateQuery{}})
	if failed != nil || local.Revisioned == nil || local.Revisioned.State == nil {
		// it may still lack its first snapshot
		return a, state, own, nil
	}
	behind := *local.Revisioned.State
	behind.Leader = state.Leader
	return local, &behind, own, nil
}
