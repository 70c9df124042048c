package core

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A replaced node is not reported as dead. Its registry entry is deleted once no descriptor refers
// to it and it has not reported for ReplacedKeep, even if the core's leader changes meanwhile.
func TestReplacedNodeIsForgotten(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1, DeadAfter: 10 * time.Second, ReplacedKeep: 60 * time.Second})
	f.found(3, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	f.nodes[2].alive = false
	f.run(4 * time.Second)
	id := f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: "n2:1", Nonce: 900}})
	f.m.state.version = sinceDisplacements - 1 // an old entry replaces a node that still has replicas
	f.commit()
	f.m.state.version = kv.VersionFloor
	if r := f.replies[id]; r.err != nil || r.resp.Join.Node != 4 {
		t.Fatalf("the join returned %+v, %v; want node 4", r.resp, r.err)
	}
	f.run(30 * time.Second) // node 4 has not started, so node 2's replicas cannot move
	status := f.m.status()
	if n := status.Nodes[1]; n.Info.ID != 2 || n.Liveness != kv.NodeReplaced {
		t.Errorf("node 2 is %v, want it replaced", n.Liveness)
	}
	for _, s := range status.Unhealthy {
		if strings.Contains(s, "node 2") && strings.Contains(s, "no response") {
			t.Errorf("a replaced node is called unhealthy: %s", s)
		}
	}
	f.run(60 * time.Second)
	if _, ok := f.m.Node(2); !ok {
		t.Fatal("node 2 was forgotten while partitions name it")
	}
	f.addNode(4)
	f.run(20 * time.Second)
	if _, ok := f.m.Node(2); ok {
		t.Error("node 2 is in the registry still")
	}
	for k := range f.keys {
		if k == nodeKey(2) || k == replacedKey(2) {
			t.Errorf("the key %s was left", k)
		}
	}
	if again := f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: "n5:1", Nonce: 901}}); true {
		f.commit()
		if r := f.replies[again]; r.err != nil || r.resp.Join.Node != 5 {
			t.Errorf("the next node is %+v, %v", r.resp, r.err)
		}
	}
}

// A replaced node stays in the registry while it still reports or ReplacedKeep has not passed, even
// if the core's leader changes.
func TestReplacedNodeStays(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1, DeadAfter: 10 * time.Second, ReplacedKeep: 60 * time.Second})
	f.found(3, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	f.nodes[2].alive = false
	f.run(4 * time.Second)
	id := f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: "n2:1", Nonce: 900}})
	f.commit()
	f.addNode(f.replies[id].resp.Join.Node)
	f.run(30 * time.Second)
	f.elect()
	f.run(20 * time.Second)
	if _, ok := f.m.Node(2); !ok {
		t.Fatal("node 2 was forgotten too early")
	}
	for range 12 {
		f.m.Report(2, &Report{}) // the replaced node still reports
		f.run(5 * time.Second)
	}
	if _, ok := f.m.Node(2); !ok {
		t.Fatal("node 2 was forgotten while it is heard of")
	}
	f.elect() // a new leader has not seen the last report, so it waits for DeadAfter
	f.run(8 * time.Second)
	if _, ok := f.m.Node(2); !ok {
		t.Fatal("node 2 was forgotten by a leader that has not listened")
	}
	f.run(10 * time.Second)
	if _, ok := f.m.Node(2); ok {
		t.Error("node 2 is in the registry still")
	}
}
