package client

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// WithReplicas sets a keyspace's number of replicas to 3, the default, or 5. See SetReplicas.
func WithReplicas(n int) KeyspaceOption {
	return func(q *kv.CreateKeyspace) { q.Replicas = n }
}

// SetReplicas changes a keyspace's number of replicas to 3 or 5 while it serves. Five replicas need
// five nodes, and survive the loss of any two. The core and the internal keyspaces then get five too.
//
// It returns before the replicas are copied. kv.Status.Tolerances tells when that has happened.
func (a *Admin) SetReplicas(ctx context.Context, name string, n int) error {
	if err := a.checkReplicas(ctx, n); err != nil {
		return err
	}
	_, err := a.ask(ctx, "", &kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: name, Replicas: n}})
	return err
}

// checkReplicas validates a number of replicas. It also fetches a map, whose check refuses the old
// nodes that would ignore the number and create a keyspace with three.
func (a *Admin) checkReplicas(ctx context.Context, n int) error {
	if err := kv.CheckReplicas(n); err != nil || n == kv.ReplicasDefault {
		return typed(err)
	}
	_, err := a.Topology(ctx, "")
	return err
}
