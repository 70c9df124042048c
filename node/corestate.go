package node

import "github.com/kvd-db/kvd/kv"

// CoreState is the map and so many of the newest events, as this loop's replica of the core has applied them; nil without one.
// It needs no leader. The replica may be far behind, or removed without knowing it: this is for people, and no client routes by it.
func (n *Node) CoreState(events int) *kv.AdminResponse {
	m := n.core.replica.machine
	if !n.core.replica.held() || !m.Initialized() {
		return nil
	}
	return &kv.AdminResponse{Topology: m.Topology(""), Events: m.Events(&kv.EventsQuery{Limit: events})}
}
