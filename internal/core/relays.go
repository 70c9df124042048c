package core

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// addRelays accounts for the nodes that broken links depend on (rule L133). It returns how many nodes
// can fail before such a link has no relay.
func (s *survey) addRelays(problems *problemList) (spare int) {
	spare = NodesMax
	var sole []kv.NodeID
	for _, from := range s.all {
		for _, l := range s.nodes.node(from.Node).problemReport.Detours {
			if l.Via == 0 || !s.live(from.Node) || !s.live(l.Node) {
				continue
			}
			relays := s.relaysOf(from.Node, l)
			spare = min(spare, len(relays)-1)
			s.exposure.AddLink(from.Node, l.Node, relays)
			if len(relays) == 1 && !slices.Contains(sole, l.Via) {
				sole = append(sole, l.Via)
				problems.add(kv.SortAdvice, fmt.Sprintf(
					"node %d is the only relay of the broken link from node %d to node %d: keep it running until the link is repaired",
					l.Via, from.Node, l.Node))
			}
		}
	}
	return spare
}

// relaysOf returns the relay of a link, and the other live nodes that could take its place.
func (s *survey) relaysOf(from kv.NodeID, l kv.PeerStatus) []kv.NodeID {
	direct := func(from, to kv.NodeID) bool {
		detours := s.nodes.node(from).problemReport.Detours
		return !slices.ContainsFunc(detours, func(x kv.PeerStatus) bool { return x.Node == to })
	}
	relays := []kv.NodeID{l.Via}
	for _, n := range s.all {
		other := n.Node != from && n.Node != l.Node && n.Node != l.Via && !n.Replaced
		if other && s.live(n.Node) && direct(from, n.Node) && direct(n.Node, l.Node) {
			relays = append(relays, n.Node)
		}
	}
	return relays
}
