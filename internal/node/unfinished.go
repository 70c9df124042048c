package node

import (
	"slices"

	"github.com/kvd-db/kvd/internal/core"
)

// A crash can interrupt a creation after the log has recorded it, and before the engine has. If the
// core still wants the replica, it repeats its order. Otherwise the record would keep its log
// segment and all later ones forever, so the node asks the core whether to drop the replica.

// isUnfinished reports whether a replica was in that state at startup, and still is.
func (x *creations) isUnfinished(r core.ReplicaRef) bool {
	p := r.Partition
	v := x.stopped[p]
	return slices.Contains(x.unfinished, r) && v != nil && v.ReplicaID() == r.Replica &&
		x.loop.replicas[p] == nil && !x.isStarting(p) &&
		x.tombstones.of(p) < r.Replica && x.damage.of(p) == nil && x.logOnly.of(p) == 0
}

// unfinishedRefs lists the unfinished replicas for a report to the core.
func (x *creations) unfinishedRefs() (refs []core.ReplicaRef) {
	for _, r := range x.unfinished {
		if x.isUnfinished(r) {
			refs = append(refs, r)
		}
	}
	return refs
}
