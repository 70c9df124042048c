package core

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// forgetNode deletes the registry entry of a replaced node that no descriptor refers to.
type forgetNode struct{ Node kv.NodeID }

func (*forgetNode) kind() kind { return kindForgetNode }

func (c *forgetNode) appendBody(b []byte) []byte { return binary.AppendUvarint(b, uint64(c.Node)) }
func (c *forgetNode) decodeBody(d *kv.Decoder)   { c.Node = kv.NodeID(d.Uvarint(maxUint64)) }

func (c *forgetNode) apply(s *state) result {
	n, ok := s.node(c.Node)
	if !ok || !n.Replaced || s.replicas[c.Node] > 0 || s.contradictions[c.Node] != "" {
		return result{}
	}
	s.deleteNode(n)
	return result{}
}

// forgetReplaced proposes to delete the registry entries of nodes that have been replaced, and have
// not reported, for ReplacedKeep. The age is measured with the oracle's upper bound on timestamps,
// which survives leader changes. In addition, this leader must not have heard from the node for
// DeadAfter.
func (m *members) forgetReplaced() {
	var old []kv.NodeID
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if n.Replaced && m.state.contradictions[n.ID] == "" {
			ns := m.node(n.ID)
			since := max(m.state.replaced[n.ID], ns.boundAtLastReport)
			age := m.state.bound.UnixMillis() - since.UnixMillis()
			if age >= m.env.opts.ReplacedKeep.Milliseconds() && m.silence(n.ID) >= m.env.opts.DeadAfter && m.env.now >= ns.forgetAt {
				old = append(old, n.ID)
			}
		}
		return true
	})
	for _, n := range old {
		if ns := m.node(n); m.state.replicas[n] == 0 && len(ns.leads) == 0 {
			ns.forgetAt = m.env.now.Add(m.env.opts.OperatorPause)
			m.env.propose(&forgetNode{Node: n})
		}
	}
}
