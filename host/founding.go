package host

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/host/internal/datadir"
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
}

// InCluster reports whether a data directory belongs to a cluster. If so, a node that starts on it
// does not consult its Founding.
func InCluster(data string) bool { return datadir.InCluster(data) }

// agree asks the Founding, if any, for permission to found or join a cluster with these nodes.
func (b *bootstrapper) agree(ctx context.Context, answers []*introduction, formed bool) error {
	if b.founding == nil {
		return nil
	}
	var offers [][]byte
	for _, a := range answers {
		if !formed || a.GetClusterId() != 0 {
			offers = append(offers, a.GetOffer())
		}
	}
	err := b.founding.Agree(offers, formed)
	b.agreed.Store(err == nil)
	if err != nil && !formed && len(answers) > 1 {
		select { // keep responding, so that the other founders reach the same verdict
		case <-ctx.Done():
		case <-time.After(3 * peerCallTimeout):
		}
	}
	return err
}
