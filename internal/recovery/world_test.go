package recovery

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

const (
	worldNodes = 6
	worldKeys  = 12
)

// world is a cluster with one keyspace in which partitions are written, locked, split, merged and moved.
// Each step reaches a majority; other replicas, and the core's records, lag at random.
type world struct {
	rng     *rand.Rand
	groups  []*state // the truth; partition i+2
	nodes   [worldNodes + 1]map[kv.PartitionID]state
	records [worldNodes + 1]*core.Records
}

// state is a partition after some entry.
type state struct {
	desc    *kv.Descriptor
	replica kv.ReplicaID
	index   kv.LogIndex
	writes  [worldKeys]int // how many each key has had
	lock    Anchor         // of its only lock, or zero
	frozen  bool           // for a merge; in world.groups, the partition no longer exists
}

func key(i int) kv.Key { return kv.MakeKey(1, []byte{'a' + byte(i)}) }

func onFirstThree(p kv.PartitionID, k kv.KeyspaceID) *kv.Descriptor {
	d := &kv.Descriptor{Partition: p, Keyspace: k, Span: kv.Keyspace{ID: k}.Span(), Generation: 1, NextReplica: 4}
	for i := range 3 {
		d.Replicas = append(d.Replicas, kv.Replica{ID: kv.ReplicaID(i + 1), Node: kv.NodeID(i + 1), Role: kv.RoleVoter})
	}
	return d
}

func newWorld(seed uint64) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 0)), groups: []*state{{desc: onFirstThree(2, 1), index: 1}}}
	for n := range w.nodes {
		w.nodes[n] = map[kv.PartitionID]state{}
	}
	for n := range kv.NodeID(3) {
		w.catchUp(n+1, w.groups[0])
		w.record(n + 1)
	}
	return w
}

func (w *world) step() {
	k := w.rng.IntN(worldKeys)
	g := w.owner(k)
	n := kv.NodeID(1 + w.rng.IntN(worldNodes))
	_, member := g.desc.ReplicaOn(n)
	switch x := w.rng.IntN(13); {
	case x == 0 && n <= 3:
		w.record(n)
	case x == 1 && !slices.Equal(g.desc.Span.Start, key(k)):
		upper := &state{writes: g.writes}
		g.desc, upper.desc = g.desc.Split(key(k), kv.PartitionID(len(w.groups)+2))
		w.groups = append(w.groups, upper)
		w.commit(g, g.desc)
		w.commit(upper, upper.desc)
	case x == 10 && k > 0 && w.owner(k-1) != g:
		w.merge(w.owner(k-1), g)
	case x >= 11:
		anchor := w.rng.IntN(worldKeys)
		g.lock = Anchor{w.owner(anchor).desc.Partition, key(anchor)}
		w.commit(g, g.desc)
	case x <= 3 && !member:
		before, gone := g.desc, w.rng.IntN(3)
		d := before.Clone()
		d.Replicas = append(slices.Delete(d.Replicas, gone, gone+1), kv.Replica{ID: d.NextReplica, Node: n, Role: kv.RoleVoter})
		d.NextReplica++
		d.Generation++
		g.desc = d
		w.commit(g, before)
		w.commit(g, d)
	default:
		g.writes[k]++
		w.commit(g, g.desc)
	}
}

// merge freezes all replicas of two neighbors, and converts a majority, if they are on the same nodes.
func (w *world) merge(lower, upper *state) {
	if !slices.Equal(lower.desc.Replicas, upper.desc.Replicas) {
		return
	}
	merged := &state{desc: lower.desc.Clone()}
	merged.desc.Partition, merged.desc.Span.End = kv.PartitionID(len(w.groups)+2), upper.desc.Span.End
	for k := range worldKeys {
		merged.writes[k] = w.owner(k).writes[k]
	}
	for _, g := range []*state{lower, upper} {
		g.index, g.lock, g.frozen = g.index+1, Anchor{}, true
		for _, r := range g.desc.Replicas {
			w.catchUp(r.Node, g)
		}
	}
	w.groups = append(w.groups, merged)
	w.commit(merged, merged.desc)
}

func (w *world) owner(k int) *state {
	return w.groups[slices.IndexFunc(w.groups, func(g *state) bool { return !g.frozen && g.desc.Span.Contains(key(k)) })]
}

func (w *world) commit(g *state, by *kv.Descriptor) {
	g.index++
	absent := w.rng.IntN(4)
	for i, r := range by.Replicas {
		if i != absent {
			w.catchUp(r.Node, g)
		}
	}
}

// catchUp keeps the spans on a node apart, as the engine does.
func (w *world) catchUp(n kv.NodeID, g *state) {
	delete(w.nodes[n], g.desc.Partition)
	r, member := g.desc.ReplicaOn(n)
	if !member {
		return
	}
	for _, o := range w.groups {
		if s, ok := w.nodes[n][o.desc.Partition]; ok && s.desc.Span.Overlaps(g.desc.Span) {
			if delete(w.nodes[n], o.desc.Partition); !o.frozen {
				w.catchUp(n, o)
			}
		}
	}
	w.nodes[n][g.desc.Partition] = state{desc: g.desc, replica: r.ID, index: g.index, writes: g.writes, lock: g.lock, frozen: g.frozen}
}

func (w *world) record(n kv.NodeID) {
	r := &core.Records{
		Cluster: 7, Version: kv.VersionFloor, Replicas: 3, Voters: 3, NextNode: worldNodes + 1, NextKeyspace: 2, NextPartition: kv.PartitionID(len(w.groups) + 2),
		Keyspaces: []kv.Keyspace{{ID: 1, Name: "default", Scheme: kv.SchemeRange, Partitions: 1}}, Partitions: []kv.Descriptor{*onFirstThree(1, 0)},
	}
	index := kv.LogIndex(0)
	for _, g := range w.groups {
		if index += g.index; !g.frozen {
			r.Partitions = append(r.Partitions, *g.desc)
		}
	}
	w.records[n], w.nodes[n][1] = r, state{desc: onFirstThree(1, 0), replica: kv.ReplicaID(n), index: index}
}

func (w *world) describe(nodes ...kv.NodeID) (all []*Description) {
	for _, n := range nodes {
		d := &Description{Cluster: 7, Node: kv.NodeInfo{ID: n}, Core: w.records[n], Clock: kv.MakeTimestamp(1e12, 0)}
		for p := range kv.NodeID(worldNodes) {
			d.Peers = append(d.Peers, kv.NodeInfo{ID: p + 1})
		}
		for _, p := range slices.Sorted(maps.Keys(w.nodes[n])) {
			d.Replicas = append(d.Replicas, w.nodes[n][p].described())
		}
		all = append(all, d)
	}
	return all
}

func (s state) described() Replica {
	r := Replica{ID: s.replica, Descriptor: *s.desc, End: Position{s.desc.Partition, 1, s.index}, Term: 1, Voters: [][]kv.ReplicaID{nil}}
	if r.Changing = s.frozen; s.lock.Partition != 0 {
		r.Awaits, r.Anchors = []kv.PartitionID{s.lock.Partition}, []Anchor{s.lock}
	}
	for _, x := range s.desc.Replicas {
		r.Voters[0] = append(r.Voters[0], x.ID)
	}
	return r
}
