package cli

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// scripted gives fixed reports of three nodes, of which node 3 is suspected of having failed. The keyspace
// default has the partition 10, and the keyspace users has the partition 11.
type scripted struct {
	clusterAdmin // of a real node, which is also at the address of every scripted node
	address      string
	fail         func(call string, p kv.PartitionID) error // if set, it precedes each report
	checks       map[kv.PartitionID]*kv.CheckAnswer
	transactions map[kv.PartitionID]*kv.TransactionsAnswer
	moves        []kv.MoveLeader
}

// newScriptedApp returns a connected app whose cluster commands get scripted reports.
func newScriptedApp(t *testing.T) (*testApp, *scripted) {
	a := newTestApp("")
	a.must(t, "count")
	a.out.Reset()
	s := &scripted{clusterAdmin: a.connection.db.Admin(), address: a.node.Address()}
	a.adminOf = func(*client.Client) clusterAdmin { return s }
	return a, s
}

func (s *scripted) failure(call string, p kv.PartitionID) error {
	if s.fail == nil {
		return nil
	}
	return s.fail(call, p)
}

func (s *scripted) nodes() (all []kv.NodeInfo) {
	for id := range kv.NodeID(3) {
		all = append(all, kv.NodeInfo{ID: id + 1, Address: s.address, Core: true})
	}
	return all
}

func (s *scripted) Topology(_ context.Context, keyspace string) (*kv.Topology, error) {
	if err := s.failure("topology", 0); err != nil {
		return nil, err
	}
	t := &kv.Topology{ClusterID: 77, Nodes: s.nodes()}
	for _, k := range []kv.Keyspace{
		{ID: 1, Name: "default", Scheme: kv.SchemeRange}, {ID: 2, Name: "users", Scheme: kv.SchemeHash, Partitions: 1},
	} {
		if keyspace != "" && k.Name != keyspace {
			continue
		}
		d := partitionOn(kv.PartitionID(9+k.ID), 1, 2, 3).Descriptor
		d.Keyspace = k.ID
		d.Span = k.Span()
		t.Keyspaces = append(t.Keyspaces, k)
		t.Partitions = append(t.Partitions, kv.PartitionInfo{Descriptor: d, Leader: 1, Term: 4, Bytes: 100, Garbage: 5})
	}
	return t, nil
}

func (s *scripted) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	return s.Topology(ctx, keyspace)
}

func (s *scripted) Status(context.Context) (*kv.Status, error) {
	if err := s.failure("status", 0); err != nil {
		return nil, err
	}
	st := &kv.Status{
		ClusterID: 77, CoreLeader: 1, Held: 1 << 50, HeldUntil: 2 << 50,
		Partitions: kv.PartitionCounts{Total: 2, UnderReplicated: 1},
		Unhealthy:  []string{"node 3 was last heard 3s ago"},
		Version:    12, Upgrade: "version 13 waits for node 3",
	}
	for _, n := range s.nodes() {
		st.Nodes = append(st.Nodes, kv.NodeReport{Info: n, Liveness: kv.NodeLive, LastHeard: 40 * time.Millisecond})
	}
	st.Nodes[2].Liveness = kv.NodeSuspected
	st.Nodes[2].LastHeard = 3 * time.Second
	return st, nil
}

// NodeStatus reports that node 2 is 200 ms behind node 1.
func (s *scripted) NodeStatus(_ context.Context, n kv.NodeID) (*kv.NodeStatus, error) {
	if err := s.failure("node-status", 0); err != nil {
		return nil, err
	}
	const now, behind = 1_795_500_000_000, 200
	closed := kv.MakeTimestamp(now-1-behind*int64(n-1), 0)
	return &kv.NodeStatus{
		Info: kv.NodeInfo{ID: n}, Heard: kv.MakeTimestamp(now-int64(n), 0),
		Replicas: []kv.ReplicaStatus{{Partition: 10, Closed: closed}, {Partition: 11, Closed: closed}},
	}, nil
}

func (s *scripted) Check(_ context.Context, p kv.PartitionID) (*kv.CheckAnswer, error) {
	a := &kv.CheckAnswer{Partition: p, Index: 7, Equal: true}
	for _, n := range s.nodes() {
		a.Digests = append(a.Digests, kv.ReplicaDigest{Node: n.ID, Hash: 0xabc, Keys: 2, Versions: 3})
	}
	return cmp.Or(s.checks[p], a), nil
}

func (s *scripted) Transactions(_ context.Context, p kv.PartitionID) (*kv.TransactionsAnswer, error) {
	return cmp.Or(s.transactions[p], &kv.TransactionsAnswer{Partition: p, Node: 1}), s.failure("transactions", p)
}

func (s *scripted) MoveLeader(_ context.Context, p kv.PartitionID, to kv.NodeID) error {
	s.moves = append(s.moves, kv.MoveLeader{Partition: p, To: to})
	return nil
}
