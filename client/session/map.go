package session

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
)

// Map is what a client believes about where keys live: partitions by key, their leaders
// and terms, keyspaces by name, nodes by id. All of it may be old; answers correct it.
type Map struct {
	cluster   uint64
	locations []*Location // sorted by Span.Start. Invariant: no two overlap
	byID      map[kv.PartitionID]*Location
	keyspaces map[string]knownKeyspace
	local     bool          // the newest answer was from a node's own copy of the core
	queries   uint64        // how many were asked
	nodes     []kv.NodeInfo // sorted by ID
	core      kv.NodeID     // that leads the core; 0 = not known
	coreDoubt bool          // a partition has left that node since CoreDoubted was asked
}

// Location is one partition as the map knows it.
type Location struct {
	Descriptor *kv.Descriptor // read only
	Leader     kv.NodeID      // 0 = not known
	Term       kv.Term        // the newest one that a leader of the partition was heard to have; 0 = none
	led        kv.NodeID      // the newest leader that was known
}

func newMap() Map {
	return Map{byID: map[kv.PartitionID]*Location{}, keyspaces: map[string]knownKeyspace{}}
}

// Find is the partition of a full key; with before, the one of the keys just below it
// (an empty key means the end of all keys).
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

// Partition is the location of a partition.
func (m *Map) Partition(id kv.PartitionID) (*Location, bool) {
	p, ok := m.byID[id]
	return p, ok
}

// Overlapping is the locations that have keys of a span, in key order.
func (m *Map) Overlapping(s kv.Span) []*Location {
	var found []*Location
	for _, p := range m.locations {
		if p.Descriptor.Span.Overlaps(s) {
			found = append(found, p)
		}
	}
	return found
}

// Cut is a span in pieces, each of which lies in one partition, as far as the map has them.
func (m *Map) Cut(s kv.Span) []kv.Span {
	var pieces []kv.Span
	for _, p := range m.Overlapping(s) {
		piece := p.Descriptor.Span.Clamp(s)
		if !bytes.Equal(piece.Start, s.Start) { // a partition is missing
			piece.Start = s.Start
		}
		pieces = append(pieces, piece)
		if s.Start = piece.End; len(s.Start) == 0 || s.IsEmpty() {
			return pieces
		}
	}
	return append(pieces, s)
}

// Keyspace is the keyspace of a name.
func (m *Map) Keyspace(name string) (kv.Keyspace, bool) {
	k, ok := m.keyspaces[name]
	return k.Keyspace, ok
}

// KeyspaceName is the name of the keyspace that a full key belongs to; "" if not known.
func (m *Map) KeyspaceName(key kv.Key) string {
	id, name := key.Keyspace(), ""
	for n, k := range m.keyspaces { // at most one has the id, so the order does not matter
		if k.ID == id {
			name = n
		}
	}
	return name
}

// Nodes is the registry, sorted by id. Read only.
func (m *Map) Nodes() []kv.NodeInfo { return m.nodes }

// Cluster is the cluster's id; 0 = not known yet.
func (m *Map) Cluster() uint64 { return m.cluster }

// Node is the entry of a node.
func (m *Map) Node(id kv.NodeID) (kv.NodeInfo, bool) {
	i, ok := slices.BinarySearchFunc(m.nodes, id, func(n kv.NodeInfo, id kv.NodeID) int { return cmp.Compare(n.ID, id) })
	if !ok {
		return kv.NodeInfo{}, false
	}
	return m.nodes[i], true
}

// CoreLeader is the node that leads the core; 0 = not known. A wrong belief costs messages and nothing else.
func (m *Map) CoreLeader() kv.NodeID { return m.core }

// LearnCoreLeader takes a node's hint at who leads the core.
func (m *Map) LearnCoreLeader(n kv.NodeID) { m.core = n }

// CoreDoubted reports, once each time, whether a partition was heard to have left the node that leads the core: the
// core itself may have too, so it is worth a question for the map.
func (m *Map) CoreDoubted() bool {
	was := m.coreDoubt
	m.coreDoubt = false
	return was
}

// anchorLookMax is how many writes of a commit are looked at for its anchor.
const anchorCandidatesMax = 64

// Anchor is the position of the write that is the best anchor of a commit: the first one whose partition's leader
// draws timestamps without a message, else the first of all. If the writes are in one partition, it is the first in
// either case. There must be one.
func (m *Map) Anchor(writes []kv.Write) int {
	if m.core == 0 {
		return 0
	}
	var location *Location // of the write before: the next one is often there too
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

// DrawsFirst is which of n requests of one read to send first, so that its answer brings the timestamp for all. key is
// any key of one. Every node but the one that leads the core sends one message to the oracle in any case, to draw or to
// prove that the timestamp was drawn (rule D1); what is drawn elsewhere the oracle's node knows already. So of two nodes
// the other one is asked first, and draws where it would have to prove; of more the oracle's, so that the others prove
// side by side and not after a draw that is as long.
func (m *Map) DrawsFirst(n int, key func(i int) kv.Key) int {
	atCore, elsewhere := -1, -1
	var other kv.NodeID // that leads elsewhere
	several := false    // there are more such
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

// LearnDescriptor takes news of one partition; false if the map knew as much. It replaces
// whatever overlaps, unless that is the same partition at a later generation: generations
// of different partitions cannot be compared, and a wrong belief is corrected by the
// next answer.
func (m *Map) LearnDescriptor(d *kv.Descriptor) bool {
	if d == nil || d.Span.IsEmpty() {
		return false
	}
	old := m.byID[d.Partition]
	if old != nil && old.Descriptor.Generation >= d.Generation {
		return false
	}
	location := &Location{Descriptor: d}
	if old != nil {
		location.Leader, location.Term, location.led = old.Leader, old.Term, old.led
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

// firstEndingAfter is the position of the first location with keys at or above a key.
func (m *Map) firstEndingAfter(key kv.Key) int {
	return sort.Search(len(m.locations), func(i int) bool {
		end := m.locations[i].Descriptor.Span.End
		return len(end) == 0 || bytes.Compare(end, key) > 0
	})
}

// LearnLeader takes news of who leads a partition in a term. News of an older term than a
// known one is old; true if the news changed anything.
func (m *Map) LearnLeader(id kv.PartitionID, node kv.NodeID, term kv.Term) bool {
	p := m.byID[id]
	if p == nil || term < p.Term || p.Leader == node && p.Term == term {
		return false
	}
	if p.led == m.core && node != m.core && m.core != 0 {
		m.coreDoubt = true
	}
	p.Leader, p.Term, p.led = node, term, node
	return true
}

// ForgetLeader drops the belief that a node leads a partition. The term stays: it was a
// leader's, and a commit under it finds out what became of it.
func (m *Map) ForgetLeader(id kv.PartitionID, node kv.NodeID) {
	if p := m.byID[id]; p != nil && p.Leader == node {
		p.Leader = 0
	}
}

// correctTerm takes the term of a leader that has just answered, even if it is older than
// the one that the map believed in.
func (m *Map) correctTerm(id kv.PartitionID, node kv.NodeID, term kv.Term) {
	if p := m.byID[id]; p != nil {
		p.Leader, p.Term, p.led = node, term, node
	}
}

// Beside is where a partition of a span begins that has the same leader as that of a key: a commit that writes in both takes one round of
// consensus. choice picks one of several; if there is none, one of all. nil: the map has none that begins in the span.
func (m *Map) Beside(key kv.Key, s kv.Span, choice uint64) kv.Key {
	from := func(k kv.Key) int {
		return sort.Search(len(m.locations), func(i int) bool { return bytes.Compare(m.locations[i].Descriptor.Span.Start, k) >= 0 })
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
