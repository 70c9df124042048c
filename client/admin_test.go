package client_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func TestKeyspaces(t *testing.T) {
	w := newWorld(t, 3)
	c := w.open(t)
	a := c.Admin()
	in := c.In("a")
	if _, err := in.Put(t.Context(), []byte("k"), nil); !errors.Is(err, client.ErrNoKeyspace) {
		t.Fatalf("an unknown keyspace: %v", err)
	}
	if err := a.CreateKeyspace(t.Context(), "a", client.ByHash(4)); err != nil {
		t.Fatal(err)
	}
	if err := a.CreateKeyspace(t.Context(), "a", client.ByHash(4)); kv.KindOf(err) != kv.Exists {
		t.Fatalf("made twice: %v", err)
	}
	put(t, in, "k", "v")
	// Dropped and made again behind the client's back: its map is of the old one.
	other := w.open(t)
	if err := other.Admin().DropKeyspace(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if _, err := in.Get(t.Context(), []byte("k")); !errors.Is(err, client.ErrNoKeyspace) {
		t.Fatalf("a dropped keyspace: %v", err)
	}
	if err := other.Admin().CreateKeyspace(t.Context(), "a", client.ByRange()); err != nil {
		t.Fatal(err)
	}
	put(t, in, "k", "v2")
	if err := other.Admin().DropKeyspace(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if err := other.Admin().CreateKeyspace(t.Context(), "a", client.ByRange()); err != nil {
		t.Fatal(err)
	}
	if _, err := in.Get(t.Context(), []byte("k")); !errors.Is(err, client.ErrNotFound) {
		t.Fatalf("the new keyspace is empty: %v", err)
	}
	all := must[[]kv.Keyspace](t)(a.Keyspaces(t.Context()))
	if len(all) != 2 {
		t.Fatalf("%v", all)
	}
}

func TestAdmin(t *testing.T) {
	w := newWorld(t, 3)
	c := w.open(t)
	keyspaces(t, c)
	a := c.In("ranges").Admin()
	if nodes := must[[]kv.NodeInfo](t)(a.Nodes(t.Context())); len(nodes) != 3 {
		t.Errorf("nodes %v", nodes)
	}
	if parts := must[[]kv.PartitionInfo](t)(a.Partitions(t.Context())); len(parts) != 4 {
		t.Errorf("partitions %v", parts)
	}
	p := must[kv.PartitionInfo](t)(a.Locate(t.Context(), []byte("bx")))
	if p.Leader == 0 || !strings.HasSuffix(string(p.Descriptor.Span.Start), "b") {
		t.Errorf("locate %+v", p)
	}
	to := p.Leader%3 + 1
	if err := a.MoveLeader(t.Context(), p.Descriptor.Partition, to); err != nil {
		t.Fatal(err)
	}
	if now := must[kv.PartitionInfo](t)(a.Locate(t.Context(), []byte("bx"))); now.Leader != to || now.Term <= p.Term {
		t.Errorf("after the move %+v", now)
	}
	put(t, c.In("ranges"), "bx", "v") // the client's map is old now
	if s := must[*kv.Status](t)(a.Status(t.Context())); s.ClusterID != 7 {
		t.Errorf("status %+v", s)
	}
	if s := must[*kv.NodeStatus](t)(a.NodeStatus(t.Context(), 2)); s.Info.ID != 2 {
		t.Errorf("node status %+v", s)
	}
	if l := must[*client.Local](t)(a.Local(t.Context())); l.Topology.ClusterID != 7 || len(l.Nodes) != len(must[*kv.Status](t)(a.Status(t.Context())).Nodes) {
		t.Errorf("what the nodes know by themselves: %+v", l)
	}
	if _, err := a.NodeStatus(t.Context(), 9); kv.KindOf(err) != kv.NotFound {
		t.Errorf("an unknown node: %v", err)
	}
	if k := must[*kv.CheckAnswer](t)(a.Check(t.Context(), p.Descriptor.Partition)); !k.Equal {
		t.Errorf("check %+v", k)
	}
	if x := must[*kv.TransactionsAnswer](t)(a.Transactions(t.Context(), p.Descriptor.Partition)); x.Partition != p.Descriptor.Partition || x.Node != to {
		t.Errorf("transactions %+v, want the answer of node %d", x, to)
	}
	if err := a.ChangeReplicas(t.Context(), p.Descriptor.Partition, 4, 0); err != nil {
		t.Errorf("change: %v", err)
	}
	if _, err := a.Check(t.Context(), 999); kv.KindOf(err) != kv.NotFound {
		t.Errorf("an unknown partition: %v", err)
	}
	if err := a.MoveLeader(t.Context(), 999, 1); kv.KindOf(err) != kv.NotFound {
		t.Errorf("the leader of an unknown partition: %v", err)
	}
}

// TestAdminFindsTheReplicas: most nodes know nothing of a partition that only the last one holds.
func TestAdminFindsTheReplicas(t *testing.T) {
	w := newWorld(t, 5)
	c := w.open(t)
	if err := c.Admin().CreateKeyspace(t.Context(), "k", client.ByRange()); err != nil {
		t.Fatal(err)
	}
	var id kv.PartitionID
	w.do(func() {
		p := w.partOf("k", "x")
		id, p.leader = p.d.Partition, 5
		p.d.Replicas = []kv.Replica{{ID: 1, Node: 5, Role: kv.RoleVoter}}
	})
	if k, err := c.Admin().Check(t.Context(), id); err != nil || !k.Equal {
		t.Errorf("check: %+v, %v", k, err)
	}
	if err := c.Admin().MoveLeader(t.Context(), id, 5); err != nil {
		t.Errorf("move leader: %v", err)
	}
}
