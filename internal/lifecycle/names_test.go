package lifecycle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// startNamed starts empty nodes at the IP addresses 1 to n, which the name "all" stands for.
func (v *village) startNamed(n int, join ...string) (nodes []*villager) {
	for i := 1; i <= n; i++ {
		v.names["all"] = append(v.names["all"], fmt.Sprint(i))
		nodes = append(nodes, v.start(v.empty(), fmt.Sprint(i, ":1"), join...))
	}
	return nodes
}

func clustersOf(nodes []*villager) (ids []uint64) {
	for _, n := range nodes {
		if n.store.IsMember() && !slices.Contains(ids, n.store.Cluster) {
			ids = append(ids, n.store.Cluster)
		}
	}
	return ids
}

// TestChangingAnswers gives every step another part of the name's addresses, in another order, and then
// all of them.
func TestChangingAnswers(t *testing.T) {
	for join, forms := range map[string]bool{"all:1": false, "all:1,2:1,3:1": true, "1:1,all:1,2:1,3:1": true} {
		for seed := range uint64(300) {
			v, rng := newVillage(t), rand.New(rand.NewPCG(seed, 0))
			nodes := v.startNamed(4, strings.Split(join, ",")...)
			all := v.names["all"]
			for range 30 {
				rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
				v.names["all"] = all[:1+rng.IntN(len(all))]
				if n := nodes[rng.IntN(len(nodes))]; !n.store.IsMember() {
					if err := n.step(n); err != nil {
						t.Fatal(err)
					}
				}
			}
			v.names["all"] = all
			formed, clusters := steps(t, nodes...), clustersOf(nodes)
			if formed != forms || len(clusters) > 1 || !forms && len(clusters) > 0 {
				t.Fatalf("--join %s, seed %d: all are members: %v, of the clusters %x", join, seed, formed, clusters)
			}
			if waits := nodes[0].Waits(); !forms && !strings.Contains(waits, "start exactly one node without --join") {
				t.Fatalf("--join %s: the node says %q", join, waits)
			}
		}
	}
}

// TestOwnAddressBesideASharedName lets each node list itself, and the others only by the shared name.
func TestOwnAddressBesideASharedName(t *testing.T) {
	for _, published := range []bool{false, true} {
		v := newVillage(t)
		var nodes []*villager
		for _, ip := range []string{"1", "2", "3"} {
			nodes = append(nodes, v.start(v.empty(), ip+":1", ip+":1", "all:1"))
		}
		for _, n := range nodes {
			v.names["all"] = []string{strings.TrimSuffix(n.Address, ":1")}
			if published {
				v.names["all"] = []string{"1", "2", "3"}
			}
			if err := n.step(n); err != nil {
				t.Fatal(err)
			}
			if n.store.Cluster != 0 || !strings.Contains(n.Waits(), "start exactly one node without --join") {
				t.Errorf("published: %v: %s has %v, and says %q", published, n.Address, n.store, n.Waits())
			}
		}
	}
}

// TestPartnersFoundNothing shows each of four nodes only its own pair, as a name server with zones does.
func TestPartnersFoundNothing(t *testing.T) {
	for _, join := range [][]string{{"self", "partner:1"}, {"own:1", "partner:1"}} {
		v := newVillage(t)
		var nodes []*villager
		for i := range 4 {
			address := fmt.Sprint(i, ":1")
			nodes = append(nodes, v.start(v.empty(), address, strings.Replace(join[0], "self", address, 1), join[1]))
		}
		for step := range 20 {
			i := step % len(nodes)
			v.names["own"], v.names["partner"] = []string{fmt.Sprint(i)}, []string{fmt.Sprint(i ^ 1)}
			n := nodes[i]
			if err := n.step(n); err != nil || n.store.Cluster != 0 || !strings.Contains(n.Waits(), "advertised addresses") {
				t.Fatalf("--join %s: %s has %v, and says %q: %v", join, n.Address, n.store, n.Waits(), err)
			}
		}
	}
}

func TestNodesJoinThroughASharedName(t *testing.T) {
	v := newVillage(t)
	nodes := v.startNamed(3, "all:1")
	nodes[2] = v.start(nodes[2].store, "3:1")
	if !steps(t, nodes...) || len(clustersOf(nodes)) != 1 {
		t.Errorf("the nodes are in the clusters %x", clustersOf(nodes))
	}
}

func TestAliasesWithDeadAddresses(t *testing.T) {
	v := newVillage(t)
	v.names["a"], v.names["b"], v.names["b2"] = []string{"dead", "1"}, []string{"2", "dead"}, []string{"2"}
	nodes := v.startNamed(2, "a:1", "b:1", "b2:1", "1:1", "2:1")
	if !steps(t, nodes...) || len(nodes[1].store.Founders) != 2 {
		t.Errorf("the founders are %v", nodes[1].store.Founders)
	}
}

func TestNodesThatAdvertiseOneNameExit(t *testing.T) {
	v := newVillage(t)
	for _, n := range v.startNamed(2, "all:1") {
		n.Address = "all:1"
		defer func() {
			if err := n.step(n); kv.KindOf(err) != kv.Invalid || n.store.Cluster != 0 {
				t.Errorf("got %v, and %v", err, n.store)
			}
		}()
	}
}

func TestSurveyAsksAllAddressesOfAName(t *testing.T) {
	v := newVillage(t)
	nodes := v.startNamed(3, "1:1", "2:1", "3:1")
	if !steps(t, nodes...) {
		t.Fatal("no cluster was formed")
	}
	if s := nodes[0].survey(nodes[0], []string{"all:1"}, callTimeout, false); len(s.peers) != 2 {
		t.Errorf("the survey has found %d peers", len(s.peers))
	}
}

func TestWaitNamesTheMissingNode(t *testing.T) {
	v := newVillage(t)
	a := v.start(v.empty(), "a:1", "a:1", "b:1")
	if steps(t, a) || !strings.Contains(a.Waits(), "b:1: connection refused") {
		t.Errorf("the node says %q", a.Waits())
	}
}

func TestClusterID(t *testing.T) {
	v := newVillage(t)
	list := []string{"a:1", "b:1", "c:1"}
	a, b := v.start(v.empty(), "a:1", list...), v.start(v.empty(), "b:1", list...)
	c := v.start(v.empty(), "c:1", list...)
	a.ClusterID, b.ClusterID, c.ClusterID = 7, 7, 7
	if steps(t, a, b, c) || a.store.Cluster != 0 || !strings.Contains(a.Waits(), "waiting for a node of cluster "+kv.DescribeCluster(7)) {
		t.Fatalf("a has %v, and says %q", a.store, a.Waits())
	}
	a.ClusterID = 0
	if steps(t, a, b, c) || len(clustersOf([]*villager{a, b, c})) > 0 {
		t.Fatal("a node without the setting has made the others found a cluster")
	}

	v.startStray("a:1")
	if steps(t, b, c) || !strings.Contains(b.Waits(), "a:1 is in cluster") {
		t.Fatalf("b has %v, and says %q", b.store, b.Waits())
	}
	v.startStray("c:1")
	b.ClusterID = v.nodes["c:1"].store.Cluster
	if !steps(t, b) || b.store.Cluster != b.ClusterID {
		t.Errorf("b has %v", b.store)
	}

	alone := v.start(v.empty(), "d:1")
	alone.ClusterID = 7
	if err := alone.step(alone); kv.KindOf(err) != kv.Denied {
		t.Errorf("a node without --join: %v", err)
	}
}
