package replication

import "github.com/kvd-db/kvd/kv"

// Stop tells the other nodes that this node is shutting down, and starts a transfer of every
// leadership that a running node could take (L91). It returns the number of those leaderships and
// of the elections that it waits for, and is called repeatedly until that is 0.
func (s *Set) Stop() (left int) {
	if !s.health.stopping {
		s.health.stopping = true
		if s.support.loop == 0 {
			s.sendHealth()
		}
	}
	for _, g := range s.Groups() {
		if !s.prepareStop(g) {
			left++
		}
	}
	return left
}

// prepareStop transfers g's leadership if necessary, and reports whether the replica may stop now.
func (s *Set) prepareStop(g *Group) bool {
	if !g.Leads() {
		// This replica may win an election in progress, as it does after a failed transfer (L38).
		return g.status.leader != 0 || !g.isVoter(g.replica) || !s.othersCanElect(g)
	}
	best := g.lead.transfer.bestSuccessor()
	// Stopping is the worst drawback of a successor, so if the best one is stopping, all responding
	// voters are. A transfer would only pass the leadership back and forth.
	if len(g.conf.Voters) == 1 || g.healthOf(best).report.Stopping {
		return true
	}
	// A successor that has just restarted would ignore the transfer (L6), so keep serving until a
	// later call.
	if !g.lead.transfer.restarted(best) {
		g.TransferOrStepDown()
	}
	return false
}

// othersCanElect reports whether g keeps a quorum of working voters after this node has stopped.
func (s *Set) othersCanElect(g *Group) bool {
	working := 0
	for _, voter := range g.conf.Voters {
		id := kv.ReplicaID(voter)
		if h := g.healthOf(id).report; id != g.replica && s.Supported(g.nodeOf(id), g.id) && !h.Stopping && !h.Blocked {
			working++
		}
	}
	return working > len(g.conf.Voters)/2
}
