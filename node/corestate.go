package node

import "github.com/kvd-db/kvd/kv"

// CoreState is the map and so many of the newest events, as this loop's replica of the core has applied them; nil without one.
// It needs no leader. The replica may be far behind, or removed without knowing it, so the map's
// Heard is the time of the applied state.
func (n *Node) CoreState(events int) *kv.AdminResponse {
	m := n.core.replica.machine
	if !n.core.replica.hasReplica() || !m.Initialized() {
		return nil
	}
	t := m.Topology("")
	t.Heard, t.CoreLeader = m.Time(), n.core.locator.leader()
	return &kv.AdminResponse{Topology: t, Events: m.Events(&kv.EventsQuery{Limit: events})}
}
