package node

import (
	"github.com/kvd-db/kvd/kv"
)

// Versions is a store's record of the cluster's upgrades (core/version.go). The zero value means
// that the store knows of no upgrade.
type Versions struct {
	// Marked is the minimum version that a binary must support to open the store, and that a peer
	// must support to be accepted. It is durable before any node sends or writes data of that
	// version.
	Marked kv.Version
	// Reached is the cluster version as known to this store. The node neither sends nor writes data
	// of a newer version.
	Reached kv.Version
}

// Oldest returns the minimum version that a binary must support.
func (v Versions) Oldest() kv.Version { return max(v.Marked, kv.VersionOldest) }

// Version returns the cluster version.
func (v Versions) Version() kv.Version { return max(v.Reached, kv.VersionOldest) }

// Join merges v with the versions known to another source. It never sets Marked to the oldest
// version, which every release supports.
func (v Versions) Join(w Versions) Versions {
	known := Versions{Marked: max(v.Marked, w.Marked, v.Reached, w.Reached), Reached: max(v.Reached, w.Reached)}
	if known.Marked == kv.VersionOldest {
		return Versions{}
	}
	return known
}

// Offered returns the newest version to which a node with this store agrees, if its binary supports
// speaks and the operator holds the cluster at limit, which is 0 without a hold. A mark cannot be
// undone, so it outranks the hold (V8).
func (v Versions) Offered(speaks, limit kv.Version) kv.Version {
	if limit == 0 {
		return speaks
	}
	return min(speaks, max(limit, v.Oldest()))
}

// offered returns the newest version to which this node agrees.
func (id *Identity) offered() kv.Version { return id.Offered(id.Speaks, id.VersionMax) }

// Version returns the cluster version as known to this node.
func (n *Node) Version() kv.Version {
	return max(n.core.replica.machine.Version(), n.loop.id.Version())
}
