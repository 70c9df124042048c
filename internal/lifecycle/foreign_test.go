package lifecycle

import (
	"bytes"
	"errors"
	"testing"

	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

func TestWhoYieldsToAnotherCluster(t *testing.T) {
	for name, c := range map[string]struct {
		encounter
		yields bool
	}{
		"one stale member":          {encounter{starting: true, members: 3, running: 1, taken: 1, listed: 3, theirs: 1, expected: true}, false},
		"the stale member":          {encounter{members: 3, running: 1, taken: 2, listed: 3, theirs: 2, expected: true}, true},
		"a reused seed":             {encounter{starting: true, members: 3, running: 1, listed: 2, theirs: 1, joinsIt: true}, false},
		"three reused seeds":        {encounter{starting: true, members: 3, running: 1, listed: 4, theirs: 3, joinsIt: true}, false},
		"a live cluster's volume":   {encounter{starting: true, moved: true, members: 3, running: 3, listed: 3, theirs: 2, expected: true}, true},
		"a lost node":               {encounter{starting: true, members: 3, running: 1, taken: 1, listed: 3, theirs: 1, recovered: true}, true},
		"a majority that runs":      {encounter{starting: true, members: 3, running: 2, taken: 1, listed: 3, theirs: 1, recovered: true}, false},
		"a minority with the core":  {encounter{serving: true, members: 5, running: 2, taken: 3, listed: 5, theirs: 3}, false},
		"a single node that grows":  {encounter{starting: true, members: 1, running: 1, listed: 3, theirs: 1}, false},
		"a single node that joins":  {encounter{starting: true, members: 1, running: 1, listed: 2, theirs: 1, joinsIt: true}, true},
		"a cluster that has shrunk": {encounter{serving: true, members: 1, running: 1, listed: 3, theirs: 2}, false},
		"a stray that booted first": {encounter{serving: true, members: 1, running: 1, listed: 3, theirs: 2, expected: true}, true},
	} {
		if got := c.encounter.yields(); got != c.yields {
			t.Errorf("%s: yields is %v", name, got)
		}
	}
}

// startStray starts the only node of another cluster.
func (v *village) startStray(address string) {
	if !steps(v.t, v.start(v.empty(), address, address)) {
		v.t.Fatal("a single node has not founded a cluster")
	}
}

func TestRestoredMajorityIgnoresOldMember(t *testing.T) {
	v := newVillage(t)
	v.startStray("a:1")
	b, c := v.restore("b:1", "x"), v.restore("c:1", "x")
	if !steps(t, b, c) || v.joins != 0 {
		t.Errorf("b has %v, and c has %v", b.store, c.store)
	}
}

func TestEmptyNodeJoinsTheLargerCluster(t *testing.T) {
	v := newVillage(t)
	v.startStray("a:1")
	v.startStray("b:1")
	d := v.start(v.empty(), "d:1", "a:1", "b:1", "c:1")
	if steps(t, d) {
		t.Fatal("the node has chosen one of two equal clusters")
	}
	c := v.start(v.empty(), "c:1", "b:1")
	if !steps(t, c, d) || d.store.Cluster != c.store.Cluster {
		t.Errorf("c has %v, and d has %v", c.store, d.store)
	}
}

// TestLoneCopyYieldsToTheRecoveredCluster starts a directory from before the survivor, node 2, had joined.
func TestLoneCopyYieldsToTheRecoveredCluster(t *testing.T) {
	h := newVillage(t).start(nil, "a:1", "a:1", "b:1", "c:1")
	store := &Store{}
	store.Cluster, store.Node, store.Nonce, store.Address = 7, 1, 101, "a:1"
	store.Peers = []kv.NodeInfo{{ID: 1, Address: "a:1", Nonce: 101}}
	f := respondent{introduction: &introduction{ClusterId: 9, NodeId: 2, Nonce: 102, Address: "b:1", RecoveredFrom: 7}, at: "b:1"}
	s := &survey{store: store, self: &witness.Statement{Node: 1}, answers: map[string]*introduction{"b:1": f.introduction}}
	if e := h.encounter(h, s, f); !e.yields() {
		t.Errorf("the copy starts: %+v", e)
	}
}

// The registry has forgotten node 1, whose directory was recovered to export its writes.
func TestRecoveredDirectoryOfForgottenNode(t *testing.T) {
	h := newVillage(t).start(nil, "b:1", "a:1", "b:1", "c:1")
	store := &Store{}
	store.Cluster, store.Node, store.Nonce, store.Address = 7, 2, 102, "b:1"
	store.Peers = []kv.NodeInfo{{ID: 2, Address: "b:1", Nonce: 102}, {ID: 3, Address: "c:1", Nonce: 103}, {ID: 4, Address: "d:1", Nonce: 104}}
	f := respondent{introduction: &introduction{ClusterId: 9, NodeId: 1, Nonce: 101, Address: "a:1", RecoveredFrom: 7}, at: "a:1"}
	s := &survey{store: store, self: &witness.Statement{Node: 2}, answers: map[string]*introduction{"a:1": f.introduction}}
	if e := h.encounter(h, s, f); !h.hasReplaced(store, f) && e.yields() {
		t.Errorf("an intact node gives way to a removed one: %+v", e)
	}
}

// A directory is mounted on another machine right after the founding, before it has saved a registry.
func TestMoveBeforeTheFirstRegistry(t *testing.T) { moveBeforeTheFirstRegistry(t) }

func moveBeforeTheFirstRegistry(t testing.TB) {
	store := &Store{}
	store.Cluster, store.Node, store.Nonce = 7, 1, 101
	store.Peers = []kv.NodeInfo{{ID: 1, Address: "a:1", Nonce: 101}}
	f := respondent{introduction: &introduction{ClusterId: 9, NodeId: 2, Nonce: 202, Address: "y:1"}, at: "y:1"}
	s := &survey{store: store, self: &witness.Statement{Node: 1}, answers: map[string]*introduction{"y:1": f.introduction}}
	for address, yields := range map[string]bool{"a:1": false, "x:1": true} {
		h := newVillage(t).start(nil, address, address, "y:1", "z:1")
		if e := h.encounter(h, s, f); e.yields() != yields {
			t.Errorf("at %s, yields is %v: %+v", address, !yields, e)
		}
	}
}

// exitingPeer is a task whose calls reach a node that withholds its history.
type exitingPeer struct{ Task }

func (exitingPeer) Hello(Call, *peerpb.HelloRequest) (*peerpb.HelloReply, error) {
	return &peerpb.HelloReply{From: &introduction{ClusterId: 7, NodeId: 2, Nonce: 102, Address: "b:1"}}, nil
}

func TestRefusalOfAnExitingNode(t *testing.T) { refusalOfAnExitingNode(t) }

func refusalOfAnExitingNode(t testing.TB) {
	store := &Store{}
	store.Cluster, store.Node, store.Nonce = 7, 1, 101
	store.Peers = []kv.NodeInfo{{ID: 1, Address: "a:1", Nonce: 101}, {ID: 2, Address: "b:1", Nonce: 102}}
	h := newVillage(t).start(store, "a:1")
	if err := h.CheckWitness(exitingPeer{h}, 2, "b:1"); kv.KindOf(err) != kv.Unavailable {
		t.Errorf("the check of a refuser without a history returns %v", err)
	}
}

// startNamesakes starts an intact node 1, and a node that has the ID of its peer from a copy.
func startNamesakes(t testing.TB) (intact, namesake *villager) {
	v := newVillage(t)
	start := func(self kv.NodeInfo, peers ...kv.NodeInfo) *villager {
		store := &Store{}
		store.Cluster, store.Node, store.Nonce, store.Peers = 7, self.ID, self.Nonce, append(peers, self)
		n := v.start(store, self.Address)
		n.witness.Begin(self.Nonce, 0)
		return n
	}
	first := kv.NodeInfo{ID: 1, Address: "a:1", Nonce: 101}
	return start(first, kv.NodeInfo{ID: 2, Address: "b:1", Nonce: 102}),
		start(kv.NodeInfo{ID: 2, Address: "x:1", Nonce: 202}, first)
}

func TestRefusalOfANamesake(t *testing.T) { refusalOfANamesake(t) }

func refusalOfANamesake(t testing.TB) {
	intact, namesake := startNamesakes(t)
	if err := intact.CheckWitness(intact, 2, namesake.Address); !errors.Is(err, errForked) {
		t.Errorf("the check of a refuser with another nonce returns %v", err)
	}
}

func TestNamesakeHearsTheHistory(t *testing.T) { namesakeHearsTheHistory(t) }

func namesakeHearsTheHistory(t testing.TB) {
	intact, namesake := startNamesakes(t)
	in, err := namesake.hello(namesake, Call{Address: intact.Address})
	if want := intact.witness.OwnTestimony(); err != nil || len(want) == 0 || !bytes.Equal(in.GetHistory(), want) {
		t.Errorf("the history is %x (error: %v), want %x", in.GetHistory(), err, want)
	}
}
