package session

import (
	"cmp"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Question is a TopologyQuery that is under way. Answers may overtake each other, and a node's own copy of the core may
// be behind. So an answer that lacks a keyspace proves that it was dropped only if it is the answer of the core's leader,
// to a question that was asked when the keyspace was known already.
type Question struct {
	kv.TopologyQuery
	number uint64
}

// knownKeyspace is a keyspace that an answer has told of.
type knownKeyspace struct {
	kv.Keyspace
	since uint64 // the number of the last question that was asked before that answer came
}

// Ask is the next question for a keyspace ("" = all). It comes before the question is sent.
func (m *Map) Ask(keyspace string) Question {
	m.queries++
	return Question{kv.TopologyQuery{Keyspace: keyspace}, m.queries}
}

// disproves reports whether a keyspace is gone if the answer lacks it.
func (q Question) disproves(k knownKeyspace) bool {
	return !q.Local && q.number > k.since && (q.Keyspace == "" || q.Keyspace == k.Name)
}

// Learn takes a topology of one keyspace, or of all (""), that is newer than all the map has.
func (m *Map) Learn(keyspace string, t *kv.Topology) { m.LearnAnswer(m.Ask(keyspace), t) }

// Forget drops the belief that there is a keyspace of a name.
func (m *Map) Forget(keyspace string) { m.LearnNotFound(m.Ask(keyspace)) }

// LearnAnswer takes the answer to a question.
func (m *Map) LearnAnswer(q Question, t *kv.Topology) {
	m.cluster, m.local = t.ClusterID, q.Local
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
	m.coreDoubt = false // this was the answer
}

// LearnNotFound takes the answer that there is no such keyspace. It reports false if the map knows better.
func (m *Map) LearnNotFound(q Question) bool {
	m.learnKeyspaces(q, nil)
	_, known := m.keyspaces[q.Keyspace]
	return !known
}

// dropped reports, after an answer, whether the keyspace of a key is gone.
func (m *Map) dropped(key kv.Key) bool { return !m.local && m.KeyspaceName(key) == "" }

// learnKeyspaces takes all keyspaces of an answer. Of two with one name, that with the higher id was made later.
func (m *Map) learnKeyspaces(q Question, listed []kv.Keyspace) {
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

// forgetDropped removes the locations of keyspaces that have no name any more.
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
