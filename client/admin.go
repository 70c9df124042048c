package client

import (
	"context"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Admin inspects and administers the cluster.
type Admin struct{ client *Client }

// Admin returns the administration API of the client's cluster.
func (c *Client) Admin() *Admin { return &Admin{client: c} }

// Scheme specifies how a keyspace is divided into partitions.
type Scheme struct {
	scheme     kv.Scheme
	partitions int
	splitAt    [][]byte
}

// ByRange partitions a keyspace by key range, initially at the given keys, which must be ascending.
// Without keys, the keyspace starts with one partition. Partitions split automatically as they
// grow.
func ByRange(splitAt ...[]byte) Scheme {
	s := Scheme{scheme: kv.SchemeRange}
	for _, key := range splitAt {
		s.splitAt = append(s.splitAt, slices.Clone(key))
	}
	return s
}

// ByHash distributes keys over n buckets by hash. The number of buckets never changes. Each bucket
// starts as one partition.
func ByHash(n int) Scheme { return Scheme{scheme: kv.SchemeHash, partitions: n} }

// Revisioned selects a keyspace that numbers its changes with revisions, as etcd does. It has one
// partition and is accessed through etcd's API (kvd start --etcd-listen). Get, Put, transactions
// and similar calls work only with the other schemes.
func Revisioned() Scheme { return Scheme{scheme: kv.SchemeRevisioned, partitions: 1} }

func (a *Admin) ask(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	p, err := a.client.router.Admin(ctx, address, q)
	return p, typed(err)
}

// KeyspaceOption is an option for CreateKeyspace.
type KeyspaceOption func(*kv.CreateKeyspace)

// WithRetention sets the minimum time for which an overwritten version stays readable. It must be
// at least 10 minutes. The default, 0, uses the nodes' setting, which is one hour unless configured
// otherwise.
func WithRetention(d time.Duration) KeyspaceOption {
	return func(q *kv.CreateKeyspace) { q.Retention = d }
}

// CreateKeyspace creates a keyspace. It returns once all its partitions have a leader.
func (a *Admin) CreateKeyspace(ctx context.Context, name string, s Scheme, opts ...KeyspaceOption) error {
	q := &kv.CreateKeyspace{Name: name, Scheme: s.scheme, Partitions: s.partitions, SplitAt: s.splitAt}
	for _, o := range opts {
		o(q)
	}
	if q.Replicas != 0 {
		if err := a.checkReplicas(ctx, q.Replicas); err != nil {
			return err
		}
	}
	_, err := a.client.router.Admin(ctx, "", &kv.AdminRequest{CreateKeyspace: q})
	if err == nil {
		a.refreshCached(ctx, name)
	}
	return typed(err)
}

// refreshCached updates the client's entry for a keyspace that it has dropped or created, if it has one.
func (a *Admin) refreshCached(ctx context.Context, name string) {
	if _, ok := a.client.router.Keyspaces()[name]; ok {
		_ = a.client.router.Refresh(ctx, name) // otherwise the next request finds out
	}
}

// SetRetention changes the minimum time for which a keyspace's overwritten versions stay readable
// (see WithRetention). The change reaches all nodes within 30 seconds. It does not restore versions
// that were already garbage collected.
func (a *Admin) SetRetention(ctx context.Context, name string, d time.Duration) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: name, Retention: d}})
	return err
}

// DropKeyspace deletes a keyspace and all its data. The name can be reused as soon as the call
// returns. The data is deleted in the background, once the transactions that involve the keyspace
// have finished. It fails with ErrInvalid if the keyspace is protected, as kvd's internal keyspaces
// are until Restrict lifts their protection.
func (a *Admin) DropKeyspace(ctx context.Context, name string) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{DropKeyspace: &kv.DropKeyspace{Name: name}})
	if err == nil {
		a.refreshCached(ctx, name)
	}
	return err
}

// Topology returns all nodes and the partition map of a keyspace, or of all keyspaces if the name
// is empty.
func (a *Admin) Topology(ctx context.Context, keyspace string) (*kv.Topology, error) {
	p, err := a.ask(ctx, "", &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: keyspace}})
	if err != nil {
		return nil, err
	}
	return p.Topology, nil
}

// Keyspaces returns all keyspaces except kvd's internal ones (kv.Keyspace.Own). Topology includes
// those too.
func (a *Admin) Keyspaces(ctx context.Context) ([]kv.Keyspace, error) {
	t, err := a.Topology(ctx, "")
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(t.Keyspaces, kv.Keyspace.Own), nil
}

// Nodes returns the node registry. If the core has no leader, it returns the last known registry
// and a *StaleError.
func (a *Admin) Nodes(ctx context.Context) ([]kv.NodeInfo, error) {
	t, err := a.topologyOrStale(ctx, &kv.TopologyQuery{})
	if t == nil {
		return nil, err
	}
	return t.Nodes, err
}

// Partitions returns the partitions of the client's keyspace in key order. If the core has no
// leader, it returns the last known partitions and a *StaleError.
func (a *Admin) Partitions(ctx context.Context) ([]kv.PartitionInfo, error) {
	t, err := a.topologyOrStale(ctx, &kv.TopologyQuery{Keyspace: a.client.keyspace})
	if t == nil {
		return nil, err
	}
	return t.Partitions, err
}

// Locate returns the partition that contains a key of the client's keyspace.
func (a *Admin) Locate(ctx context.Context, key []byte) (kv.PartitionInfo, error) {
	if err := checkKey(key); err != nil {
		return kv.PartitionInfo{}, typed(err)
	}
	t, err := a.Topology(ctx, a.client.keyspace)
	if err != nil {
		return kv.PartitionInfo{}, err
	}
	for _, k := range t.Keyspaces {
		if k.Name != a.client.keyspace {
			continue
		}
		full := k.FullKey(key)
		for _, p := range t.Partitions {
			if p.Descriptor.Span.Contains(full) {
				return p, nil
			}
		}
	}
	return kv.PartitionInfo{}, typed(kv.Errorf(kv.NotFound, "keyspace %q has no partition for the key",
		a.client.keyspace))
}

// MoveLeader transfers the leadership of a partition to its voting replica on the given node, or to
// any other voter if the node is 0.
func (a *Admin) MoveLeader(ctx context.Context, p kv.PartitionID, to kv.NodeID) error {
	_, err := a.ask(ctx, "", &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: p, To: to}})
	return err
}

// Status returns the state of the cluster as the core's leader sees it. If the core has no leader,
// it returns a status marked Stale and a *StaleError. That status combines the nodes' last known
// state with their current reachability, and LastHeard is negative for unreachable nodes.
func (a *Admin) Status(ctx context.Context) (*kv.Status, error) {
	p, x, err := a.askCore(ctx, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	switch {
	case x != nil:
		return x.status(), x.err()
	case err != nil:
		return nil, err
	}
	return p.Status, nil
}

// NodeStatus returns a node's own report of its state.
func (a *Admin) NodeStatus(ctx context.Context, node kv.NodeID) (*kv.NodeStatus, error) {
	s, err := a.Status(ctx)
	if s == nil { // ignore a *StaleError: its status still has the node's address
		return nil, err
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i].Info; n.ID == node {
			p, err := a.ask(ctx, n.Address, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
			if err != nil {
				return nil, err
			}
			return p.Node, nil
		}
	}
	return nil, typed(kv.Errorf(kv.NotFound, "node %d is not in the registry", node))
}

// Check compares all replicas of a partition at one applied index.
func (a *Admin) Check(ctx context.Context, p kv.PartitionID) (*kv.CheckAnswer, error) {
	r, err := a.ask(ctx, "", &kv.AdminRequest{Check: &kv.CheckQuery{Partition: p}})
	if err != nil {
		return nil, err
	}
	return r.Check, nil
}

// Transactions returns the cross-partition transactions that a partition's leader is tracking.
func (a *Admin) Transactions(ctx context.Context, p kv.PartitionID) (*kv.TransactionsAnswer, error) {
	r, err := a.ask(ctx, "", &kv.AdminRequest{Transactions: &kv.TransactionsQuery{Partition: p}})
	if err != nil {
		return nil, err
	}
	return r.Transactions, nil
}

// ChangeReplicas makes one change to a partition's replica set. It adds a replica on the node add
// and removes the replica on the node remove. Either may be 0.
func (a *Admin) ChangeReplicas(ctx context.Context, p kv.PartitionID, add, remove kv.NodeID) error {
	change := &kv.ChangeReplicas{Partition: p, Add: add, Remove: remove}
	_, err := a.ask(ctx, "", &kv.AdminRequest{ChangeReplicas: change})
	return err
}
