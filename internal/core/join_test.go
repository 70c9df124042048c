package core

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// While nodes exchange addresses, two may be listed at one address. A new node there replaces
// neither of them as long as one is live.
func TestNobodyIsReplacedWhereALiveNodeIs(t *testing.T) {
	f := newFakeCluster(t, Options{Self: 1, DeadAfter: 10 * time.Second})
	f.found(3, 3, func(int) string { return "" })
	f.run(4 * time.Second)
	f.nodes[3].alive = false
	two, _ := f.m.Node(2)
	three, _ := f.m.Node(3)
	f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: three.Address, Nonce: two.Nonce}})
	f.commit()
	f.run(4 * time.Second)
	id := f.admin(&kv.AdminRequest{Join: &kv.JoinCluster{Address: three.Address, Nonce: 900}})
	f.commit()
	if r := f.replies[id]; kv.KindOf(r.err) != kv.Unavailable {
		t.Errorf("the join returned %+v, %v; want it refused as unavailable", r.resp, r.err)
	}
	if three, _ = f.m.Node(3); three.Replaced {
		t.Error("node 3 was replaced, and may come back elsewhere")
	}
}
