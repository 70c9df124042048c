package lifecycle

import (
	"errors"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// snapshotFounding offers the name of a snapshot.
type snapshotFounding string

var errNotImported = errors.New("the cluster did not import this snapshot")

func (f snapshotFounding) Offer() []byte             { return []byte(f) }
func (f snapshotFounding) AgreeToRestore(Task) error { return nil }

func (f snapshotFounding) Agree(_ Task, _ [][]byte, formed bool) error {
	if formed {
		return errNotImported
	}
	return nil
}

func (f snapshotFounding) Restored(offers [][]byte) int {
	return len(slices.DeleteFunc(offers, func(o []byte) bool { return string(o) != string(f) }))
}

// restore starts one of three restored nodes, whose wait for the others is over.
func (v *village) restore(address string, snapshot snapshotFounding) *villager {
	b := v.start(v.empty(), address, "a:1", "b:1", "c:1")
	b.Founding = snapshot
	b.founder.majority, b.founder.majoritySince = true, v.now-absentWait
	return b
}

func TestRestoredMinorityWaits(t *testing.T) {
	v := newVillage(t)
	if steps(t, newVillage(t).restore("a:1", "x")) || steps(t, v.restore("a:1", "x"), v.restore("b:1", "y")) {
		t.Error("one of three nodes with a snapshot has founded a cluster")
	}
}

// TestRestoredMajority starts the third node while the other two are founding their cluster.
func TestRestoredMajority(t *testing.T) {
	v := newVillage(t)
	begin := func(b *villager) {
		if err := b.step(b); err != nil || !b.store.Forming() {
			t.Fatalf("%s is not founding a cluster: %v", b.Address, err)
		}
	}
	b, c := v.restore("b:1", "x"), v.restore("c:1", "x")
	begin(b)
	a := v.restore("a:1", "x")
	begin(a)
	if !steps(t, a, b, c) || a.store.Cluster != b.store.Cluster || v.joins != 1 {
		t.Fatalf("a has %v, b has %v, and c has %v", a.store, b.store, c.store)
	}
	c = v.restore("c:1", "x")
	if err := c.step(c); !errors.Is(err, errNotImported) {
		t.Errorf("a second restore of a founder: %v", err)
	}
}

// restoreFive starts the restored nodes a to e. run makes only the nodes in reachable respond, and takes
// a step at each node in order.
func (v *village) restoreFive() (nodes map[rune]*villager, run func(reachable, order string)) {
	all := []string{"a:1", "b:1", "c:1", "d:1", "e:1"}
	nodes = map[rune]*villager{}
	for _, address := range all {
		b := v.restore(address, "x")
		b.Join, nodes[rune(address[0])] = all, b
	}
	return nodes, func(reachable, order string) {
		clear(v.nodes)
		for _, name := range reachable {
			v.nodes[nodes[name].Address] = nodes[name]
		}
		for _, name := range order {
			if err := nodes[name].step(nodes[name]); err != nil {
				v.t.Fatal(err)
			}
		}
	}
}

// TestOverlappingMajorities lets a and c each found a cluster that needs d. Node 1 imports the
// snapshot as soon as it is a member, so only one of the two may become a member (rule O11).
func TestOverlappingMajorities(t *testing.T) {
	v := newVillage(t)
	nodes, run := v.restoreFive()
	run("cde", "edc")
	v.deaf["d:1"] = true
	run("abd", "baa")
	v.deaf["d:1"] = false
	run("cde", "c")
	if !nodes['b'].store.IsMember() || !nodes['c'].store.IsMember() {
		t.Fatal("b has not accepted the list of a, or c has not founded its cluster")
	}
	run("abd", "aaa")
	if s := nodes['a'].store; s.IsMember() {
		t.Errorf("a is node %d of a second cluster, although d has not accepted its list", s.Node)
	}
}

// TestFullListComesBack lets a list all five nodes, while c is already founding a cluster of three.
// b sends that list back to a, which must still wait for the acceptance of c (rule O11).
func TestFullListComesBack(t *testing.T) {
	nodes, run := newVillage(t).restoreFive()
	run("cde", "edc")
	run("abcde", "baa")
	run("abcde", "c")
	if !nodes['b'].store.IsMember() || !nodes['c'].store.IsMember() {
		t.Fatal("b has not accepted the list of a, or c has not founded its cluster")
	}
	run("abcde", "aaa")
	if a, c := nodes['a'].store, nodes['c'].store; a.Cluster != c.Cluster {
		t.Errorf("a is node %d of cluster %x, want a node of cluster %x", a.Node, a.Cluster, c.Cluster)
	}
}

// TestFounderTakenByAnotherList lets d accept the list of c, which is then overtaken by a.
func TestFounderTakenByAnotherList(t *testing.T) {
	v := newVillage(t)
	nodes, run := v.restoreFive()
	run("cde", "edc")
	run("abcde", "ba")
	run("cd", "c")
	run("abcde", "aebcc")
	v.now += absentWait
	run("abce", "aa")
	if a, d := nodes['a'].store, nodes['d'].store; !d.IsMember() || a.Node != 1 || a.Cluster == d.Cluster {
		t.Errorf("a has %v, and d has %v", a, d)
	}
}

// interruptedFounding runs a function in the middle of a step, after the step has read the store.
type interruptedFounding struct {
	snapshotFounding
	meanwhile func()
}

func (f interruptedFounding) Restored(offers [][]byte) int {
	if len(offers) > 1 { // before it reads the store, a step checks only the node's own offer
		f.meanwhile()
	}
	return f.snapshotFounding.Restored(offers)
}

// TestStepKeepsAnAcceptedList accepts a list of founders while a step decides to join or to give
// way to another cluster. The sender of the list relies on the acceptance, so it must stand.
func TestStepKeepsAnAcceptedList(t *testing.T) {
	const accepted = 7
	for name, forming := range map[string]bool{"joining": false, "overtaken": true} {
		v := newVillage(t)
		b, c := v.restore("b:1", "x"), v.restore("c:1", "x")
		if !steps(t, b, c) {
			t.Fatal("b and c have not founded a cluster")
		}
		a := v.restore("a:1", "x")
		founders := []kv.NodeInfo{{ID: 1, Nonce: a.store.Nonce}, {ID: 2, Nonce: b.store.Nonce}}
		if forming {
			a.store.Cluster, a.store.Founders = accepted, founders
		}
		a.Founding = interruptedFounding{"x", func() {
			becomeFounder(a.store, accepted, founders)
		}}
		if err := a.step(a); err != nil {
			t.Fatal(err)
		}
		if s := a.store; s.Cluster != accepted || s.Node != 1 {
			t.Errorf("%s: a is node %d of cluster %x, want node 1 of cluster %x", name, s.Node, s.Cluster, accepted)
		}
	}
}
