// Package linkmap finds and describes the broken links of a cluster, from the nodes' reports about
// their outgoing links.
//
// The core's leader cannot tell a stopped node from one that it does not hear. kvcli, the console and
// the client therefore ask the nodes themselves, which works without a leader and with older releases.
//
// A link counts as broken only if both of its ends are known to run, so a dead node has none.
package linkmap

import (
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Map holds the outgoing links of each node that has responded.
type Map map[kv.NodeID][]kv.PeerStatus

// Link is a broken direct link, which From opens and To accepts.
type Link struct {
	From, To kv.NodeID
	Via      kv.NodeID // the relay, or 0 if there is none
}

// ReachedBy returns the sorted IDs of the nodes that have an open link to a node.
func (m Map) ReachedBy(id kv.NodeID) (nodes []kv.NodeID) {
	for from, peers := range m {
		if slices.ContainsFunc(peers, func(p kv.PeerStatus) bool { return p.Node == id && p.Reached }) {
			nodes = append(nodes, from)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// Running returns the nodes that have responded, or that another node reaches.
func (m Map) Running() map[kv.NodeID]bool {
	running := map[kv.NodeID]bool{}
	for from, peers := range m {
		running[from] = true
		for _, p := range peers {
			if p.Reached {
				running[p.Node] = true
			}
		}
	}
	return running
}

// Broken returns the broken links between running nodes.
func (m Map) Broken() (links []Link) {
	running := m.Running()
	for _, from := range slices.Sorted(maps.Keys(m)) {
		for _, p := range m[from] {
			switch {
			case p.Reached && p.Via != 0:
				links = append(links, Link{From: from, To: p.Node, Via: p.Via})
			case !p.Reached && running[p.Node]:
				links = append(links, Link{From: from, To: p.Node})
			}
		}
	}
	return links
}

// Unrelayed returns the broken links that have no relay.
func (m Map) Unrelayed() []Link {
	return slices.DeleteFunc(m.Broken(), func(l Link) bool { return l.Via != 0 })
}

// Unreported returns those links that a status does not name. Each node reports its relayed links
// to the core's leader, which lists them while the node is live. The status may be nil.
func Unreported(links []Link, s *kv.Status) []Link {
	heard := map[kv.NodeID]bool{}
	if s != nil && !s.Stale {
		for _, n := range s.Nodes {
			heard[n.Info.ID] = n.Liveness == kv.NodeLive
		}
	}
	return slices.DeleteFunc(slices.Clone(links), func(l Link) bool { return l.Via != 0 && heard[l.From] })
}
