package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// TestJoinDropsAnOlderReplica gives a node a new replica before the core has had it drop the
// removed one.
func TestJoinDropsAnOlderReplica(t *testing.T) {
	w := newLittered(t, 0)
	w.run(2 * time.Second)
	p := w.parts[0]
	leader, _ := w.leads(p)
	n := w.nodes[(leader+1)%3]
	old := n.loop.replicas[p].group.Replica()
	for _, id := range []kv.ReplicaID{old, 9} {
		d := n.loop.replicas[p].group.Descriptor().Clone()
		d.Replicas = []kv.Replica{{ID: id, Node: n.loop.id.Node, Role: kv.RoleLearner}}
		n.core.orders.receive(kv.NodeID(leader+1), &core.Order{Join: &core.JoinOrder{Descriptor: d, Replica: id}})
		if dropped := n.loop.replicas[p] == nil; dropped != (id > old) {
			t.Fatalf("after an order for replica %d, replica %d is dropped: %v", id, old, dropped)
		}
	}
}
