package router

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// ClusterTime queries the core's leader for the state of cluster time. The result is nil if that
// node runs a release without cluster time. Such a node responds with a map instead, and keyspace
// keeps that response small.
func (r *Router) ClusterTime(ctx context.Context, keyspace string) (*kv.ClusterTime, *kv.Error) {
	a, err := r.Admin(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: keyspace, Time: true}})
	if err != nil {
		return nil, err
	}
	return a.Topology.Time, nil
}
