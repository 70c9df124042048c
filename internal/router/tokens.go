package router

import "github.com/kvd-db/kvd/kv"

// BindsTokens reports whether tokens may have the formats of kv.VersionBoundTokens. That must wait for
// the cluster to reach that version, because callers pass their tokens to any node.
func (r *Router) BindsTokens() bool { return r.ClusterVersion() >= kv.VersionBoundTokens }

// ClusterVersion returns a version that the cluster has reached. It is 0 until a node of release 0.6.0
// or later has sent a map.
func (r *Router) ClusterVersion() kv.Version {
	if local := r.config.Local; local != nil {
		return local.Version()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.version
}
