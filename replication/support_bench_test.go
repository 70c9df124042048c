package replication

import (
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// BenchmarkSupport measures one round of heartbeats and responses between a node and all others,
// without the network. With it, each peer costs about 0.08% of a CPU of an AMD EPYC: /proc/PID/stat
// shows 2.13% for an idle node in a cluster of 7 processes, and 3.40% in one of 23.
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
