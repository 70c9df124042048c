package host

import (
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/lifecycle"
)

// Founding lets nodes that bring data from another system agree on it before they form a cluster,
// so that a disagreement leaves no cluster behind.
type Founding interface {
	// Offer describes this node's data. It is sent in every Hello call, so it must be small.
	Offer() []byte
	// Agree receives the offers of the nodes in Options.Join, which are empty for nodes without a
	// Founding. If formed is false, all have responded and are about to found a cluster. Otherwise
	// this node is about to join the cluster of those that have responded. The node proceeds only
	// if Agree returns nil, and fails otherwise. Agree may be called repeatedly, and must make its
	// decision durable before it returns.
	Agree(offers [][]byte, formed bool) error
	// Restored and AgreeToRestore serve nodes that were restored from one snapshot. See
	// lifecycle.Founding.
	Restored(offers [][]byte) int
	AgreeToRestore() error
}

// InCluster reports whether a data directory belongs to a cluster. If so, a node that starts on it
// does not consult its Founding.
func InCluster(data string) bool { return datadir.InCluster(data) }

// founding implements lifecycle.Founding.
type founding struct{ Founding }

func (f founding) Agree(t lifecycle.Task, offers [][]byte, formed bool) error {
	defer t.(task).yield()()
	return f.Founding.Agree(offers, formed)
}

func (f founding) AgreeToRestore(t lifecycle.Task) error {
	defer t.(task).yield()()
	return f.Founding.AgreeToRestore()
}
