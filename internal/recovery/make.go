package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

// These constants say how far each counter jumps beyond the highest value that any survivor has
// seen. The lost majority may have issued higher values, which clients and locks may still refer
// to.
const (
	nodeJump      = 100
	keyspaceJump  = 10_000
	partitionJump = core.PartitionsMax
	groupJump     = 1_000_000 // added to terms, generations and replica IDs
	revisionJump  = 1_000_000_000
)

// ClockMarginDefault is the default allowance for how far the lost nodes' clocks may have been
// ahead. It exceeds the time range that the timestamp oracle reserves ahead of its clock.
const ClockMarginDefault = 10 * time.Second

// replicasDefault is the replication factor of a new cluster.
const replicasDefault = 3

// storedReplica is a replica together with the store that holds it.
type storedReplica struct {
	*Replica
	store *Description
	// forked is set for an old copy that has served. Its terms and indexes belong to another history.
	forked bool
}

// planner holds the state of one call to Make.
type planner struct {
	plan        Plan
	stores      []*Description  // sorted by node ID
	replicas    []storedReplica // sorted by bestFirst
	byPartition map[kv.PartitionID][]storedReplica
	records     []kv.Descriptor // the descriptors in the core's records
	generation  kv.Generation   // generation of new Raft groups
	replica     kv.ReplicaID    // replica ID in new Raft groups
}

// Make plans a recovery from the descriptions of all survivors, which may be in any order. Every
// other node is considered lost.
func Make(stores []*Description, clockMargin time.Duration) (*Plan, error) {
	stores = slices.SortedFunc(slices.Values(stores), func(a, b *Description) int {
		return cmp.Compare(a.Node.ID, b.Node.ID)
	})
	if err := checkStores(stores); err != nil {
		return nil, err
	}
	p := &planner{
		stores: stores, byPartition: map[kv.PartitionID][]storedReplica{},
		plan: Plan{Cluster: stores[0].Cluster, ClockMargin: clockMargin},
	}
	for _, s := range stores {
		verdict := judge(s, stores)
		old := verdict != witness.Continues
		if err := checkNamesakes(s, stores); err != nil && !old {
			return nil, err
		}
		p.plan.Survivors = append(p.plan.Survivors,
			Survivor{Node: s.Node, Incarnation: s.Incarnation, Content: s.Content(), OldCopy: old})
		for _, r := range s.Replicas {
			if old && r.Damage == "" {
				r.Damage = oldCopyDamage
			}
			p.replicas = append(p.replicas, storedReplica{&r, s, verdict == witness.Forked})
		}
	}
	slices.SortStableFunc(p.replicas, bestFirst)
	for _, r := range p.replicas {
		p.byPartition[r.Descriptor.Partition] = append(p.byPartition[r.Descriptor.Partition], r)
	}
	// Each step uses the results of the earlier ones. The counters start from the core's records,
	// new partitions take their IDs from the counters, and the registry marks the node that has got
	// the core's replica.
	p.chooseCore()
	p.adoptKeyspaces()
	p.advanceCounters()
	p.partitions()
	p.nodes()
	// Derive the new cluster ID from the plan, so that stores that applied different plans cannot
	// communicate. The lowest bit is set because 0 stands for no cluster.
	p.plan.Core.Cluster = hash(p.plan.Encode()) | 1
	if err := p.plan.validate(); err != nil {
		return nil, kv.Errorf(kv.Corruption, "these descriptions do not yield a valid plan: %s: describe the stores again", kv.AsError(err).Message)
	}
	return &p.plan, nil
}

func checkStores(stores []*Description) error {
	if len(stores) == 0 {
		return kv.Errorf(kv.Invalid, "no surviving node was given: create a new cluster and restore a backup")
	}
	for i, s := range stores[1:] {
		switch before := stores[i]; {
		case s.Cluster != before.Cluster:
			return kv.Errorf(kv.Denied, "node %d belongs to cluster %s, but node %d belongs to cluster %s: pass only the survivors of one cluster",
				before.Node.ID, kv.DescribeCluster(before.Cluster), s.Node.ID, kv.DescribeCluster(s.Cluster))
		case s.Node.ID == before.Node.ID:
			return kv.Errorf(kv.Invalid, "node %d is listed twice: pass each survivor once", s.Node.ID)
		}
	}
	return nil
}

// chooseCore starts the plan from the newest surviving records of the core, or from empty records
// if none survive.
func (p *planner) chooseCore() {
	c := core.Records{Replicas: replicasDefault, Voters: replicasDefault, NextKeyspace: 1}
	for _, r := range p.byPartition[kv.SystemPartition] {
		if r.store.Core != nil {
			c = *r.store.Core
			break
		}
	}
	// The cluster may remain smaller than it was. The core adds voters automatically if it can.
	c.Voters = min(c.Voters, replicasDefault)
	c.Keyspaces = slices.Clone(c.Keyspaces)
	p.records = c.Partitions
	c.Partitions = nil
	p.plan.Core = c
}

// adoptKeyspaces creates records for keyspaces that are newer than the surviving state of the core.
// An older keyspace without a record was dropped.
func (p *planner) adoptKeyspaces() {
	c := &p.plan.Core
	var ids []kv.KeyspaceID
	if c.NextKeyspace == 1 { // the default keyspace is created with the cluster
		c.Keyspaces = []kv.Keyspace{{ID: 1, Name: core.DefaultKeyspace, Scheme: kv.SchemeRange, Partitions: 1}}
		c.NextKeyspace = 2
	}
	for _, r := range p.replicas {
		if id := r.Descriptor.Keyspace; serial(id) >= c.NextKeyspace {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	p.plan.Unnamed = slices.Compact(ids)
	for _, id := range p.plan.Unnamed {
		k := kv.Keyspace{ID: id, Name: fmt.Sprint("recovered-", serial(id)), Scheme: kv.SchemeRange, Partitions: 1}
		if id.Revisioned() {
			k.Scheme = kv.SchemeRevisioned
		}
		for slices.ContainsFunc(c.Keyspaces, func(o kv.Keyspace) bool { return o.Name == k.Name }) {
			k.Name += "_"
		}
		c.Keyspaces = append(c.Keyspaces, k)
		c.NextKeyspace = max(c.NextKeyspace, serial(id)+1)
	}
	slices.SortFunc(c.Keyspaces, func(a, b kv.Keyspace) int { return cmp.Compare(a.ID, b.ID) })
}

// serial returns a keyspace ID without the bit that encodes its partitioning scheme.
func serial(id kv.KeyspaceID) kv.KeyspaceID { return id &^ kv.KeyspaceID(0).For(kv.SchemeRevisioned) }

// advanceCounters moves every counter beyond the values that the lost nodes may have issued.
func (p *planner) advanceCounters() {
	c := &p.plan.Core
	observe := func(d *kv.Descriptor) {
		p.generation = max(p.generation, d.Generation)
		p.replica = max(p.replica, d.NextReplica)
		c.NextPartition = max(c.NextPartition, d.Partition+1)
		for _, r := range d.Replicas {
			c.NextNode = max(c.NextNode, r.Node+1)
		}
	}
	for i := range p.records {
		observe(&p.records[i])
	}
	for _, r := range p.replicas {
		observe(&r.Descriptor)
		for _, id := range r.Awaits {
			c.NextPartition = max(c.NextPartition, id+1)
		}
		p.plan.Term = max(p.plan.Term, r.Term)
		// In a revisioned keyspace, Newest is a revision and says nothing about time.
		if !r.Descriptor.Keyspace.Revisioned() {
			c.Bound = max(c.Bound, r.Newest)
		}
	}
	for _, s := range p.stores {
		c.Bound = max(c.Bound, s.Clock)
		c.Version = max(c.Version, s.Version)
	}
	p.generation += groupJump
	p.replica += groupJump
	p.plan.Term += groupJump
	c.NextPartition += partitionJump
	c.NextKeyspace += keyspaceJump
	c.Revision += revisionJump
}

// nodes builds the node registry from all nodes that any survivor knows of. It marks every node
// except the survivors as replaced.
func (p *planner) nodes() {
	c := &p.plan.Core
	var own, heard []kv.NodeInfo
	for _, s := range p.stores {
		own, heard = append(own, s.Node), append(heard, s.Peers...)
	}
	all := slices.Concat(own, c.Nodes, heard) // the first entry for a node wins
	slices.SortStableFunc(all, func(a, b kv.NodeInfo) int { return cmp.Compare(a.ID, b.ID) })
	c.Nodes = slices.CompactFunc(all, func(a, b kv.NodeInfo) bool { return a.ID == b.ID })
	for i := range c.Nodes {
		n := &c.Nodes[i]
		_, survives := p.plan.Survivor(n.ID)
		if !survives && !n.Replaced {
			p.plan.Lost = append(p.plan.Lost, *n)
		}
		n.Replaced = !survives
		_, n.Core = p.plan.Partitions[0].Descriptor.ReplicaOn(n.ID)
		c.NextNode = max(c.NextNode, n.ID+1)
	}
	c.NextNode += nodeJump
}
