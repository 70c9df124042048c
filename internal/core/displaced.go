package core

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// A node is displaced when another one has taken its address while it was unresponsive. Its disk
// may have been wiped, or may merely not be mounted. It therefore counts as dead, so that repairs
// start at once, but keeps its ID for as long as a partition lists it (rules L92 and L93).

// displace marks the other nodes that have joined at n's address as displaced.
func (s *state) displace(n kv.NodeInfo) {
	for _, o := range s.sharingAddress(n) {
		s.displaced[o.ID] = true
		s.put(idKey(prefixDisplaced, o.ID), []byte{valueFormat})
	}
}

// sharingAddress returns the other nodes that have joined at n's address, and are neither displaced
// nor replaced.
func (s *state) sharingAddress(n kv.NodeInfo) []kv.NodeInfo {
	return slices.DeleteFunc(s.nodeList(), func(o kv.NodeInfo) bool {
		return o.ID == n.ID || o.Address != n.Address || o.Nonce == 0 || o.Replaced || s.displaced[o.ID]
	})
}

// deleteRecord deletes an entry in records, and its system key.
func deleteRecord[ID ~uint64, V any](s *state, records map[ID]V, prefix string, n ID) {
	if _, had := records[n]; had {
		delete(records, n)
		s.del(idKey(prefix, n))
	}
}

// replaceNode retires the ID of a node whose place another one has taken.
func (s *state) replaceNode(n kv.NodeInfo) {
	n.Replaced = true
	s.putNode(n)
	s.putReplaced(n.ID, s.bound)
	if s.duties[n.ID] != kv.DutyActive {
		s.putDuty(n.ID, kv.DutyRemoved)
	}
}

// settleDisplaced ends a node's displacement. A node that has returned displaces the one that had
// taken its address. Otherwise the node is replaced, provided that it has no replicas.
type settleDisplaced struct {
	Node     kv.NodeID
	Returned bool
}

func (*settleDisplaced) kind() kind { return kindSettleDisplaced }

func (c *settleDisplaced) appendBody(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(c.Node))
	if c.Returned {
		return append(b, 1)
	}
	return append(b, 0)
}

func (c *settleDisplaced) decodeBody(d *kv.Decoder) {
	c.Node = kv.NodeID(d.Uvarint(maxUint64))
	c.Returned = d.Uvarint(1) == 1
}

func (c *settleDisplaced) apply(s *state) result {
	switch n, _ := s.node(c.Node); {
	case !s.displaced[n.ID]:
	case c.Returned:
		deleteRecord(s, s.displaced, prefixDisplaced, n.ID)
		s.displace(n)
	case s.replicas[n.ID] == 0:
		s.replaceNode(n)
	}
	return result{}
}

func (c *settleDisplaced) event() kv.Event {
	if c.Returned {
		return kv.Event{
			Kind: eventNodeBack,
			Node: c.Node,
			Text: fmt.Sprintf("node %d has returned with its data, after another node had taken its address", c.Node),
		}
	}
	return kv.Event{
		Kind: eventNodeRemoved,
		Node: c.Node,
		Text: fmt.Sprintf("node %d was replaced for good, after another node had taken its address and all its replicas were rebuilt",
			c.Node),
	}
}

// settleDisplacements proposes to reinstate the displaced nodes that report again, and to replace
// those whose data is no longer needed.
func (nt *nodeTable) settleDisplacements() {
	live := func(n kv.NodeInfo) bool { return nt.liveness(n.ID) == kv.NodeLive }
	for _, id := range sortedKeys(nt.state.displaced) {
		// If two nodes are live at one address, one has just stopped or is about to register
		// another.
		if n, _ := nt.state.node(id); live(n) && !slices.ContainsFunc(nt.state.sharingAddress(n), live) {
			nt.env.propose(&settleDisplaced{Node: id, Returned: true})
		} else if !live(n) && nt.state.replicas[id] == 0 {
			nt.env.propose(&settleDisplaced{Node: id})
		}
	}
}

// hasDisplacedAddress reports whether n has the address of a displaced node. It may then run on a
// directory that is about to be discarded, so it receives replicas only for repairs.
func (nt *nodeTable) hasDisplacedAddress(n kv.NodeInfo) bool {
	return slices.ContainsFunc(sortedKeys(nt.state.displaced), func(id kv.NodeID) bool {
		o, _ := nt.state.node(id)
		return o.Address == n.Address
	})
}
