package replication

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// BenchmarkSupport measures one round of heartbeats and responses between a node and all others,
// without the network (docs/internals/large-clusters.md).
func BenchmarkSupport(b *testing.B) {
	for _, nodes := range []kv.NodeID{100, 1000} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			s := &Support{params: DefaultParams(), incarnation: 1, loops: 1, onChange: func(*pair, int) {}}
			for b.Loop() {
				for n := range nodes {
					ack, _ := s.heartbeat(1, n+1, Heartbeat{Incarnation: 1, Sent: 1})
					s.ack(1, n+1, ack)
				}
			}
		})
	}
}
