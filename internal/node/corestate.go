package node

import "github.com/kvd-db/kvd/kv"

// CoreState returns the topology, the members and the given number of most recent events from this
// loop's replica of the core, or nil if there is no such replica. It works without a leader. The
// replica may be far behind, or may have been removed without its knowledge, so the topology's
// Heard field is set to the time of the applied state.
func (n *Node) CoreState(events int) *kv.AdminResponse {
	m := n.core.replica.machine
	if !n.core.replica.hasReplica() || !m.Initialized() {
		return nil
	}
	t := m.Topology("")
	t.Heard = m.Time()
	t.Time = m.RecordedTime()
	t.CoreLeader = n.core.locator.leader()
	return &kv.AdminResponse{Topology: t, Members: m.Members(), Events: m.Events(&kv.EventsQuery{Limit: events})}
}

// Drawn returns the last timestamp that this loop has obtained from the oracle, with its age.
func (n *Node) Drawn(now kv.Instant) kv.Drawn {
	n.at(now)
	return n.loop.lastDrawn()
}
