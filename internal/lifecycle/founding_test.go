package lifecycle

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

func TestThreeEmptyNodesFormOneCluster(t *testing.T) {
	v := newVillage(t)
	list := []string{"c:1", "a:1", "b:1"}
	c := v.start(v.empty(), "c:1", list...)
	a := v.start(v.empty(), "a:1", list...)
	if steps(t, a, c) {
		t.Fatal("a cluster was formed though b has not answered")
	}
	b := v.start(v.empty(), "b:1", list...)
	if !steps(t, c, b, a) {
		t.Fatal("no cluster was formed")
	}
	for i, f := range []*villager{a, b, c} {
		s := f.store
		if s.Cluster != a.store.Cluster || s.Node != kv.NodeID(i+1) || len(s.Founders) != 3 || !isFounder(s) || !s.Founders[2].Core || s.Version() != kv.VersionNewest {
			t.Errorf("%s became %+v", f.Address, s)
		}
	}
}

func TestClusterOfOne(t *testing.T) {
	v := newVillage(t)
	a := v.start(v.empty(), "127.0.0.1:1", "localhost:1")
	a.listens, v.nodes["localhost:1"] = "localhost:1", a // another name of the same node
	if !steps(t, a) || a.store.Node != 1 {
		t.Errorf("became %+v", a.store)
	}
}

func TestFounderThatCrashesFoundsTheSameCluster(t *testing.T) {
	v := newVillage(t)
	list := []string{"a:1", "b:1", "c:1"}
	dir := v.empty()
	a, b, c := v.start(dir, "a:1", list...), v.start(v.empty(), "b:1", list...), v.start(v.empty(), "c:1", list...)
	v.deaf["c:1"] = true
	if steps(t, b, c, a) {
		t.Fatal("the founder was a member before all knew")
	}
	cluster := b.store.Cluster
	if cluster == 0 {
		t.Fatal("b was not told")
	}
	v.stop(a)
	delete(v.deaf, "c:1")
	if v.joins != 0 {
		t.Fatal("c joined a cluster that it helps to found")
	}
	if !steps(t, c) || c.store.Cluster != cluster || c.store.Node != 3 || !isFounder(c.store) {
		t.Fatalf("b did not tell c, who is %+v", c.store)
	}
	a = v.start(dir, "a:1", list...)
	if !steps(t, a) || a.store.Cluster != cluster || a.store.Node != 1 {
		t.Fatalf("the founder came back as %+v", a.store)
	}
}

func TestDifferentListsAreRefused(t *testing.T) {
	v := newVillage(t)
	a := v.start(v.empty(), "a:1", "a:1", "b:1", "c:1")
	b := v.start(v.empty(), "b:1", "b:1", "c:1")
	c := v.start(v.empty(), "c:1", "a:1", "b:1", "c:1")
	_ = b.step(b) // founds {b, c}: c refuses
	if err := c.accept(c, &peerpb.FormRequest{ClusterId: 9, Founders: []*peerpb.Founder{
		{NodeId: 1, Address: "b:1", Nonce: b.store.Nonce}, {NodeId: 2, Address: "c:1", Nonce: c.store.Nonce},
	}}); err == nil {
		t.Error("c became a member of a cluster without a")
	}
	_ = c.step(c)
	for range 3 {
		_, _ = a.step(a), b.step(b)
	}
	for _, f := range []*villager{a, c} {
		if s := f.store; s.IsMember() {
			t.Errorf("%s is a member: %+v", f.Address, s)
		}
	}
}

func TestFormRefusals(t *testing.T) {
	v := newVillage(t)
	list := []string{"a:1", "b:1"}
	a, b := v.start(v.empty(), "a:1", list...), v.start(v.empty(), "b:1", list...)
	if !steps(t, a, b) {
		t.Fatal("no cluster")
	}
	s := a.store
	ask := func(cluster, nonce uint64) string {
		return b.ServeForm(b, &peerpb.FormRequest{ClusterId: cluster, Founders: []*peerpb.Founder{{NodeId: 1, Address: "b:1", Nonce: nonce}}}).GetRefused()
	}
	if got := ask(s.Cluster+1, b.store.Nonce); !strings.Contains(got, "belongs to cluster") {
		t.Errorf("a member of another cluster said %q", got)
	}
	if got := ask(s.Cluster, b.store.Nonce); got != "" {
		t.Errorf("told again it said %q", got)
	}
	empty := v.start(v.empty(), "e:1", list...)
	if got := empty.ServeForm(empty, &peerpb.FormRequest{ClusterId: 1, Founders: []*peerpb.Founder{{NodeId: 1, Address: "e:1", Nonce: 1}}}).GetRefused(); !strings.Contains(got, "was wiped") {
		t.Errorf("a wiped founder said %q", got)
	}
}

func TestWipedNodeJoinsAsANewOne(t *testing.T) {
	v := newVillage(t)
	list := []string{"a:1", "b:1", "c:1"}
	a, b, c := v.start(v.empty(), "a:1", list...), v.start(v.empty(), "b:1", list...), v.start(v.empty(), "c:1", list...)
	if !steps(t, a, b, c) {
		t.Fatal("no cluster")
	}
	v.stop(c)
	c = v.start(v.empty(), "c:1", list...)
	if !steps(t, c) || c.store.Node != 101 || isFounder(c.store) || len(c.store.Peers) != 3 {
		t.Errorf("the wiped node became %+v", c.store)
	}
}

func TestOtherSupportDurationIsRefused(t *testing.T) {
	v := newVillage(t)
	a, b := v.start(v.empty(), "a:1", "a:1", "b:1"), v.start(v.empty(), "b:1", "a:1", "b:1")
	b.store.Support = time.Hour
	if err := a.step(a); kv.KindOf(err) != kv.Denied || !strings.Contains(err.Error(), "b:1") {
		t.Errorf("got %v", err)
	}
}

func TestCoreVotersAreOdd(t *testing.T) {
	for n, want := range map[int]int{1: 1, 2: 1, 3: 3, 4: 3, 5: 5, 6: 5, 100: 5} {
		if got := coreVoters(n); got != want {
			t.Errorf("%d founders: %d hold the core, want %d", n, got, want)
		}
	}
}

// isFounder reports whether this node is one of those that the cluster began with.
func isFounder(s *Store) bool {
	for _, f := range s.Founders {
		if f.Nonce == s.Nonce {
			return true
		}
	}
	return false
}

// TestCopiedAdvertiseFoundsNothing: --join and --advertise both name another node, which is down at first.
func TestCopiedAdvertiseFoundsNothing(t *testing.T) {
	v := newVillage(t)
	a := v.start(v.empty(), "a:1", "a:1")
	if !steps(t, a) {
		t.Fatal("no cluster was formed")
	}
	b := v.start(v.empty(), "a:1", "a:1")
	for _, v.nodes["a:1"] = range []*villager{nil, a} {
		if steps(t, b) && b.store.Cluster != a.store.Cluster {
			t.Fatal("a second cluster was founded")
		}
	}
}

func TestNodeWithoutJoinDoesNotDialItself(t *testing.T) {
	v := newVillage(t)
	a := v.start(v.empty(), "a:1")
	v.stop(a) // nothing reaches it
	if !steps(t, a) {
		t.Error("no cluster was formed")
	}
}
