package core

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestFlappingNodeGetsNoReplicas shows Z20 for a node whose reports never stop for long enough to make
// it suspected.
func TestFlappingNodeGetsNoReplicas(t *testing.T) { flappingNodeGetsNoReplicas(t) }

func flappingNodeGetsNoReplicas(t testing.TB) {
	const flapping, support = kv.NodeID(4), 600 * time.Millisecond
	f := newest(t, 3, Options{})
	f.admin(&kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "h", Scheme: kv.SchemeHash, Partitions: 6}})
	f.joinNode(int(flapping))
	beat := func(d time.Duration) {
		for end := f.now.Add(d); f.now < end; f.step() {
			f.m.Heartbeat(flapping, 1, support)
		}
	}
	beat(time.Second)
	for range 4 {
		f.run(2 * time.Second)
		beat(20 * time.Second)
	}
	if n := len(f.nodes[flapping].held); n != 0 {
		t.Fatalf("the flapping node has received %d replicas", n)
	}
	beat(30 * time.Second)
	if len(f.nodes[flapping].held) == 0 {
		t.Error("the node receives no replicas although its links work again")
	}
}
