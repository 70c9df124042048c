package node

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/replication"
)

// TestMissingNeedsTheCore sends a node heartbeats for a replica that it does not have, as after a
// split that it missed. The replica is lost only if the core could have ordered its creation (L116).
func TestMissingNeedsTheCore(t *testing.T) { missingNeedsTheCore(t) }

func missingNeedsTheCore(t testing.TB) {
	w := newTrio(t)
	damage := &w.nodes[0].lifecycle.damage
	heartbeat := &replication.Frame{Partition: 99, Message: &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: new(uint64(2))}}
	declaredLost := func() bool {
		for end := w.now + missingAfter*3/2; w.now < end; w.run(time.Second) {
			damage.lookForMissing(heartbeat)
			if damage.of(heartbeat.Partition) != nil {
				return true
			}
		}
		return false
	}
	w.lose = func(*Message) bool { return true }
	if declaredLost() {
		t.Fatal("the replica was declared lost while the core was unreachable")
	}
	w.lose = nil
	if !declaredLost() {
		t.Error("the replica was not declared lost although the core was reachable")
	}
}
