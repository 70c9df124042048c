package routing

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// Map is a client's cache of the cluster topology: partitions by key with their leaders and terms,
// keyspaces by name, and nodes by ID. Any of it may be stale. Responses correct it.
type Map struct {
	cluster   uint64
	locations []*Location // sorted by Span.Start, without overlaps
	byID      map[kv.PartitionID]*Location
	keyspaces map[string]knownKeyspace
	frozen    map[string]kv.Keyspace // the result of Keyspaces, or nil if it is outdated
	local     bool                   // the last topology was a node's local view
	queries   uint64                 // number of topology queries issued
	nodes     []kv.NodeInfo          // sorted by ID
	core      kv.NodeID              // leader of the core, or 0 if unknown
	coreDoubt bool                   // the core leader's node lost a leadership since the last CoreDoubted
}

// Location is the map's entry for one partition.
type Location struct {
	Descriptor *kv.Descriptor // must not be modified
	Leader     kv.NodeID      // 0 if unknown
	Term       kv.Term        // highest known leader term, or 0
	led        kv.NodeID      // last known leader, kept when Leader is cleared
	first      int            // index of the replica at which calls start to search for the leader
}

func newMap() Map {
	return Map{byID: map[kv.PartitionID]*Location{}, keyspaces: map[string]knownKeyspace{}}
}

// Find returns the partition that contains a full key. If before is set, it returns the partition
// of the keys just below key, and an empty key means the end of all keys.
func (m *Map) Find(key kv.Key, before bool) (*Location, bool) {
	i := len(m.locations)
	if !before || len(key) > 0 {
		i = sort.Search(len(m.locations), func(i int) bool {
			c := bytes.Compare(m.locations[i].Descriptor.Span.Start, key)
			return c > 0 || before && c == 0
		})
	}
	if i == 0 {
		return nil, false
	}
	p := m.locations[i-1]
	end := p.Descriptor.Span.End
	switch {
	case len(end) == 0 || before && len(key) > 0 && bytes.Compare(key, end) <= 0:
		return p, true
	case before:
		return nil, false
	}
	return p, bytes.Compare(key, end) < 0
}

// Partition returns the location of the partition with the given ID.
func (m *Map) Partition(id kv.PartitionID) (*Location, bool) {
	p, ok := m.byID[id]
	return p, ok
}

// Overlapping returns the locations that overlap s, in key order.
func (m *Map) Overlapping(s kv.Span) []*Location {
	var found []*Location
	for _, p := range m.locations {
		if p.Descriptor.Span.Overlaps(s) {
			found = append(found, p)
		}
	}
	return found
}

// Cut divides s at the known partition boundaries.
func (m *Map) Cut(s kv.Span) []kv.Span {
	var pieces []kv.Span
	for _, p := range m.Overlapping(s) {
		piece := p.Descriptor.Span.Clamp(s)
		if !bytes.Equal(piece.Start, s.Start) { // the map has a gap here
			piece.Start = s.Start
		}
		pieces = append(pieces, piece)
		s.Start = piece.End
		if len(s.Start) == 0 || s.IsEmpty() {
			return pieces
		}
	}
	return append(pieces, s)
}

// Keyspace returns the keyspace with the given name.
func (m *Map) Keyspace(name string) (kv.Keyspace, bool) {
	k, ok := m.keyspaces[name]
	return k.Keyspace, ok
}

// Keyspaces returns the known keyspaces by name. The result never changes, and must not be modified.
func (m *Map) Keyspaces() map[string]kv.Keyspace {
	if m.frozen == nil {
		m.frozen = make(map[string]kv.Keyspace, len(m.keyspaces))
		for name, k := range m.keyspaces {
			m.frozen[name] = k.Keyspace
		}
	}
	return m.frozen
}

// KeyspaceName returns the name of the keyspace that a full key belongs to, or "" if it is unknown.
func (m *Map) KeyspaceName(key kv.Key) string {
	id, name := key.Keyspace(), ""
	for n, k := range m.keyspaces { // IDs are unique, so iteration order does not matter
		if k.ID == id {
			name = n
		}
	}
	return name
}

// Nodes returns the node registry, sorted by ID. The caller must not modify it.
func (m *Map) Nodes() []kv.NodeInfo { return m.nodes }

// Cluster returns the cluster ID, or 0 if it is not known yet.
func (m *Map) Cluster() uint64 { return m.cluster }

// Node returns the registry entry of a node.
func (m *Map) Node(id kv.NodeID) (kv.NodeInfo, bool) {
	i, ok := slices.BinarySearchFunc(m.nodes, id, func(n kv.NodeInfo, id kv.NodeID) int {
		return cmp.Compare(n.ID, id)
	})
	if !ok {
		return kv.NodeInfo{}, false
	}
	return m.nodes[i], true
}

// CoreLeader returns the presumed leader of the core, or 0 if it is unknown. A stale value only
// costs extra messages.
func (m *Map) CoreLeader() kv.NodeID { return m.core }

// LearnCoreLeader records a node's hint about the core's leader.
func (m *Map) LearnCoreLeader(n kv.NodeID) { m.core = n }

// CoreDoubted reports whether the core leader's node has lost the leadership of a partition since
// the last call. The core's leadership may have moved too, so the caller should refresh the map.
func (m *Map) CoreDoubted() bool {
	was := m.coreDoubt
	m.coreDoubt = false
	return was
}

// anchorCandidatesMax is the maximum number of a commit's writes that Anchor considers.
const anchorCandidatesMax = 64

// Anchor returns the index of the write whose partition is the best anchor for a commit. That is
// the first write whose partition is led by the timestamp oracle's node, which gets timestamps
// without a message. If there is none, or all writes are in one partition, it returns 0. writes
// must not be empty.
func (m *Map) Anchor(writes []kv.Write) int {
	if m.core == 0 {
		return 0
	}
	var location *Location // the previous write's partition, which often has the next key too
	for i := range writes[:min(len(writes), anchorCandidatesMax)] {
		if location != nil && location.Descriptor.Span.Contains(writes[i].Key) {
			continue
		}
		location, _ = m.Find(writes[i].Key, false)
		if location != nil && location.Leader == m.core {
			return i
		}
	}
	return 0
}

// TimestampSource returns which of the n requests of a read to send first. Its response supplies
// the timestamp for the others. key returns any key of request i.
//
// Every node except the core's leader must contact the timestamp oracle once, either to allocate
// the timestamp or to verify that it was allocated (rule D1). So if the read involves the oracle's
// node and one other node, the other node goes first, and the oracle's node needs no verification.
// If it involves several other nodes, the oracle's node goes first, so that the others verify in
// parallel without first waiting for a remote allocation.
func (m *Map) TimestampSource(n int, key func(i int) kv.Key) int {
	atCore, elsewhere := -1, -1
	var other kv.NodeID // leader of the request at the index elsewhere
	several := false    // the read involves several nodes besides the core's leader
	for i := range n {
		leader := kv.NodeID(0)
		if p, ok := m.Find(key(i), false); ok {
			leader = p.Leader
		}
		switch {
		case leader == m.core && atCore < 0:
			atCore = i
		case leader == m.core:
		case elsewhere < 0:
			elsewhere, other = i, leader
		default:
			several = several || leader != other
		}
	}
	switch {
	case m.core == 0 || atCore < 0 || elsewhere < 0:
		return 0
	case several:
		return atCore
	}
	return elsewhere
}

// LearnDescriptor adds a partition descriptor to the map, and reports whether it was new. It is
// ignored if the map has the same partition at a later generation, or at the same one with the same
// span, which for a user depends on its grants. Otherwise it replaces all overlapping entries:
// generations of different partitions cannot be compared, and the next response corrects a wrong entry.
func (m *Map) LearnDescriptor(d *kv.Descriptor) bool {
	if d == nil || d.Span.IsEmpty() {
		return false
	}
	old := m.byID[d.Partition]
	if old != nil && supersedes(old.Descriptor, d) {
		return false
	}
	location := &Location{Descriptor: d}
	if old != nil {
		location.Leader = old.Leader
		location.Term = old.Term
		location.led = old.led
	}
	if _, ok := d.ReplicaOn(location.Leader); !ok {
		location.Leader = 0
	}
	if old != nil {
		i := m.firstEndingAfter(old.Descriptor.Span.Start)
		m.locations = slices.Delete(m.locations, i, i+1)
	}
	i := m.firstEndingAfter(d.Span.Start)
	j := i
	for ; j < len(m.locations) && m.locations[j].Descriptor.Span.Overlaps(d.Span); j++ {
		delete(m.byID, m.locations[j].Descriptor.Partition)
	}
	m.locations = slices.Replace(m.locations, i, j, location)
	m.byID[d.Partition] = location
	return true
}

// supersedes reports whether d adds nothing to an earlier descriptor of its partition.
func supersedes(old, d *kv.Descriptor) bool {
	sameSpan := bytes.Equal(old.Span.Start, d.Span.Start) && bytes.Equal(old.Span.End, d.Span.End)
	return old.Generation > d.Generation || old.Generation == d.Generation && sameSpan
}

// firstEndingAfter returns the index of the first location that has keys at or above key.
func (m *Map) firstEndingAfter(key kv.Key) int {
	return sort.Search(len(m.locations), func(i int) bool {
		end := m.locations[i].Descriptor.Span.End
		return len(end) == 0 || bytes.Compare(end, key) > 0
	})
}

// LearnLeader records the leader of a partition in a term, unless the map has a later term. It
// reports whether the map changed.
func (m *Map) LearnLeader(id kv.PartitionID, node kv.NodeID, term kv.Term) bool {
	p := m.byID[id]
	if p == nil || term < p.Term || p.Leader == node && p.Term == term {
		return false
	}
	if p.led == m.core && node != m.core && m.core != 0 {
		m.coreDoubt = true
	}
	p.Leader = node
	p.Term = term
	p.led = node
	return true
}

// ForgetLeader clears the partition's leader if it is node. The term is kept, because it belonged
// to a real leader, and a commit sent with it still gets a definite outcome.
func (m *Map) ForgetLeader(id kv.PartitionID, node kv.NodeID) {
	if p := m.byID[id]; p != nil && p.Leader == node {
		p.Leader = 0
	}
}

// searchAfter makes the search for an unknown leader start after a node that has not responded.
func (m *Map) searchAfter(id kv.PartitionID, node kv.NodeID) {
	if p := m.byID[id]; p != nil && p.Leader == 0 {
		p.first = 1 + slices.IndexFunc(p.Descriptor.Replicas, func(r kv.Replica) bool { return r.Node == node })
	}
}

// correctTerm records the term of a leader that has just responded, even if the map has a later
// term.
func (m *Map) correctTerm(id kv.PartitionID, node kv.NodeID, term kv.Term) {
	if p := m.byID[id]; p != nil {
		p.Leader = node
		p.Term = term
		p.led = node
	}
}

// Beside returns the start key of a partition that begins in s. It prefers partitions with the same
// leader as the partition of key, because a commit that writes to both then takes one round of
// consensus. choice selects among the candidates. It returns nil if no known partition begins in s.
func (m *Map) Beside(key kv.Key, s kv.Span, choice uint64) kv.Key {
	from := func(k kv.Key) int {
		return sort.Search(len(m.locations), func(i int) bool {
			return bytes.Compare(m.locations[i].Descriptor.Span.Start, k) >= 0
		})
	}
	all := m.locations[from(s.Start):from(s.End)]
	if p, ok := m.Find(key, false); ok && p.Leader != 0 {
		var same []*Location
		for _, other := range all {
			if other.Leader == p.Leader {
				same = append(same, other)
			}
		}
		if len(same) > 0 {
			all = same
		}
	}
	if len(all) == 0 {
		return nil
	}
	return all[choice%uint64(len(all))].Descriptor.Span.Start
}
