package regions

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// layout is a cluster whose regions are all equally far apart.
type layout struct {
	*cluster.Cluster
	regions string       // one letter per node
	clients atomic.Int32 // the region in which the test opens its connections
}

// newLayout prepares a cluster without starting it. Clients are in the first node's region.
func newLayout(t *testing.T, regions string, roundTrip time.Duration) *layout {
	t.Helper()
	cluster.NeedOwners(t)
	l := &layout{Cluster: cluster.NewBehindProxies(t, len(regions)), regions: regions}
	l.clients.Store(int32(regions[0]))
	l.Network.RoundTrip = func(from, to int) time.Duration {
		if l.regionOf(from) == l.regionOf(to) {
			return 0
		}
		return roundTrip
	}
	for i, n := range l.Nodes {
		n.Env = []string{"KVD_LOCALITY=region=" + regions[i:i+1]}
	}
	return l
}

func (l *layout) regionOf(node int) byte {
	if node == cluster.Clients {
		return byte(l.clients.Load())
	}
	return l.regions[node]
}

// clientIn opens a client in a region. Earlier clients must be closed.
func (l *layout) clientIn(t *testing.T, region byte) *client.Client {
	t.Helper()
	l.clients.Store(int32(region))
	return l.Client(t, client.WithLocality("region="+string(region)))
}

// node returns the node with the given ID, or nil.
func (l *layout) node(id kv.NodeID) *cluster.Node {
	if i := slices.IndexFunc(l.Nodes, func(n *cluster.Node) bool { return n.ID == id }); i >= 0 {
		return l.Nodes[i]
	}
	return nil
}

// leaders returns the core and the only partition of the default keyspace, once both have a leader.
func (l *layout) leaders(t *testing.T, db *client.Client) (core, data kv.PartitionInfo) {
	t.Helper()
	l.Eventually(t, "the leaders are known", func() error {
		all, err := db.Admin().Placement(t.Context(), "")
		if err != nil {
			return err
		}
		k := slices.IndexFunc(all.Keyspaces, func(k kv.Keyspace) bool { return k.Name == "default" })
		for _, p := range all.Partitions {
			if p.Descriptor.Partition == kv.SystemPartition {
				core = p
			} else if k >= 0 && p.Descriptor.Keyspace == all.Keyspaces[k].ID {
				data = p
			}
		}
		if core.Leader == 0 || data.Leader == 0 {
			return kv.Errorf(kv.Unavailable, "the core has leader %d, and the data has leader %d", core.Leader, data.Leader)
		}
		return nil
	})
	return core, data
}

func put(t *testing.T, db *client.Client, key string) error {
	_, err := db.Put(t.Context(), []byte(key), []byte("value of "+key))
	return err
}

func noError(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}
