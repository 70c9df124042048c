package router

import "github.com/kvd-db/kvd/kv"

// BindsTokens reports whether tokens may have the formats of kv.VersionBoundTokens. That must wait for
// the cluster to reach that version, because callers pass their tokens to any node.
func BindsTokens(r *Router) bool {
	if b, ok := r.config.Local.(interface{ ClusterVersion() kv.Version }); ok {
		return b.ClusterVersion() >= kv.VersionBoundTokens
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.version >= kv.VersionBoundTokens
}
