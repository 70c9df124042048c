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
func (nt *nodeTable) forgetReplaced() {
	var old []kv.NodeID
	nt.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if n.Replaced && nt.state.contradictions[n.ID] == "" {
			ns := nt.node(n.ID)
			since := max(nt.state.replaced[n.ID], ns.boundAtLastReport)
			age := nt.state.bound.UnixMillis() - since.UnixMillis()
			expired := age >= nt.env.opts.ReplacedKeep.Milliseconds()
			if expired && nt.silence(n.ID) >= nt.env.opts.DeadAfter && nt.env.now >= ns.forgetAt {
				old = append(old, n.ID)
			}
		}
		return true
	})
	for _, n := range old {
		if ns := nt.node(n); nt.state.replicas[n] == 0 && len(ns.leads) == 0 {
			ns.forgetAt = nt.env.now.Add(nt.env.opts.OperatorPause)
			nt.env.propose(&forgetNode{Node: n})
		}
	}
}
