package router

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// ClusterTime asks the core's leader for the state of cluster time. The result is nil if that node
// runs a release that does not know it. Such a node answers with a map instead, and the keyspace
// keeps that answer small.
func (r *Router) ClusterTime(ctx context.Context, keyspace string) (*kv.ClusterTime, *kv.Error) {
	a, err := r.Admin(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: keyspace, Time: true}})
	if err != nil {
		return nil, err
	}
	return a.Topology.Time, nil
}
