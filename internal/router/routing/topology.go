package routing

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Question is a TopologyQuery in flight. Responses can be reordered, and a node's local view can be
// stale. A response that lacks a keyspace therefore proves that it was dropped only if the response
// comes from the core's leader and the keyspace was already known when the query was issued.
type Question struct {
	kv.TopologyQuery
	number uint64
}

// knownKeyspace is a keyspace that a response has listed.
type knownKeyspace struct {
	kv.Keyspace
	since uint64 // number of the last topology query issued before the keyspace was listed
}

// Ask returns a new query for a keyspace ("" for all). Call it before sending the query.
func (m *Map) Ask(keyspace string) Question {
	m.queries++
	return Question{kv.TopologyQuery{Keyspace: keyspace}, m.queries}
}

// disproves reports whether a response to q that lacks k proves that k was dropped.
func (q Question) disproves(k knownKeyspace) bool {
	return !q.Local && q.number > k.since && (q.Keyspace == "" || q.Keyspace == k.Name)
}

// Learn applies the topology of a keyspace ("" for all). It must be newer than everything in the
// map.
func (m *Map) Learn(keyspace string, t *kv.Topology) { m.LearnAnswer(m.Ask(keyspace), t) }

// Forget removes a keyspace from the map.
func (m *Map) Forget(keyspace string) { m.LearnNotFound(m.Ask(keyspace)) }

// LearnAnswer applies the response to a query.
func (m *Map) LearnAnswer(q Question, t *kv.Topology) {
	m.cluster = t.ClusterID
	m.local = q.Local
	if t.CoreLeader != 0 {
		m.core = t.CoreLeader
	}
	if len(t.Nodes) > 0 {
		m.nodes = slices.Clone(t.Nodes)
		slices.SortFunc(m.nodes, func(a, b kv.NodeInfo) int { return cmp.Compare(a.ID, b.ID) })
	}
	m.learnKeyspaces(q, t.Keyspaces)
	for i := range t.Partitions {
		p := &t.Partitions[i]
		m.LearnDescriptor(p.Descriptor)
		if p.Leader != 0 {
			m.LearnLeader(p.Descriptor.Partition, p.Leader, p.Term)
		}
	}
	m.coreDoubt = false // the map is fresh, so CoreDoubted need not ask for a refresh
}

// LearnNotFound applies a response that the keyspace does not exist. It returns false if the map
// has newer evidence that it does.
func (m *Map) LearnNotFound(q Question) bool {
	m.learnKeyspaces(q, nil)
	_, known := m.keyspaces[q.Keyspace]
	return !known
}

// dropped reports whether the keyspace of key has been dropped. It is meaningful only after a
// refresh. A node's local view proves nothing, because it may predate the keyspace.
func (m *Map) dropped(key kv.Key) bool { return !m.local && m.KeyspaceName(key) == "" }

// learnKeyspaces applies the keyspaces listed in a response. Of two keyspaces with the same name,
// the one with the higher ID was created later.
func (m *Map) learnKeyspaces(q Question, listed []kv.Keyspace) {
	m.frozen = nil
	named := make(map[string]bool, len(listed))
	for _, k := range listed {
		named[k.Name] = true
		switch old, ok := m.keyspaces[k.Name]; {
		case ok && k.ID == old.ID:
			m.keyspaces[k.Name] = knownKeyspace{k, old.since}
		case !ok || k.ID > old.ID || q.disproves(old):
			m.keyspaces[k.Name] = knownKeyspace{k, m.queries}
		}
	}
	maps.DeleteFunc(m.keyspaces, func(name string, k knownKeyspace) bool { return !named[name] && q.disproves(k) })
	m.forgetDropped()
}

// forgetDropped removes the locations of keyspaces that are no longer in the map.
func (m *Map) forgetDropped() {
	known := map[kv.KeyspaceID]bool{}
	for _, k := range m.keyspaces {
		known[k.ID] = true
	}
	m.locations = slices.DeleteFunc(m.locations, func(p *Location) bool {
		gone := !known[p.Descriptor.Keyspace]
		if gone {
			delete(m.byID, p.Descriptor.Partition)
		}
		return gone
	})
}
