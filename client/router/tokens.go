package router

import "github.com/kvd-db/kvd/kv"

// BindsTokens reports whether tokens may have the formats of kv.VersionBoundTokens. The API of a node
// must wait for that version, because its callers pass their tokens to any other node.
func BindsTokens(r *Router) bool {
	b, ok := r.config.Local.(interface{ ClusterVersion() kv.Version })
	return !ok || b.ClusterVersion() >= kv.VersionBoundTokens
}
