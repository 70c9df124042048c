package router

import "github.com/kvd-db/kvd/kv"

// ClusterVersion returns a version that the cluster has reached. It is 0 until a node has sent a map.
func (r *Router) ClusterVersion() kv.Version {
	if local := r.config.Local; local != nil {
		return local.Version()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.version
}
