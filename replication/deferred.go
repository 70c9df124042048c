package replication

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// After each commit, Raft sends every follower the new commit index in an empty append, and the
// follower responds to it. Under load, the next append with entries carries the same index a moment
// later. A leader therefore defers empty appends until the node's next tick, and drops them if it
// sends entries to the same follower first. This halves the messages of a busy group.
//
// Only watchers wait for a follower to learn the commit index (see AnnounceCommit). Follower reads
// depend on closed timestamps, and a leader sleeps only after the follower has responded (L26). An
// empty probe is delayed by one tick.

// AnnounceCommit sends a leader's deferred appends now, unless more entries are about to be committed.
func (s *Set) AnnounceCommit(g *Group) {
	if g.lead.uncommitted.bytes == 0 {
		g.sendDeferred()
	}
}

// sendNow reports whether append m should be sent now. If not, m was deferred or duplicates an
// append that is already in flight.
func (g *Group) sendNow(m *raftpb.Message) bool {
	if g.last.role != Leader {
		return true
	}
	g.lead.deferred = slices.DeleteFunc(g.lead.deferred, func(h *raftpb.Message) bool { return h.GetTo() == m.GetTo() })
	g.holdEntries(m)
	if len(m.GetEntries()) > 0 && !g.admit(m) {
		return false
	}
	if len(m.GetEntries()) > 0 { // check again: admit may have removed the entries
		return true
	}
	if len(g.lead.deferred) == 0 {
		g.set.lists.deferred = append(g.set.lists.deferred, g)
	}
	g.lead.deferred = append(g.lead.deferred, m)
	return false
}

// sendDeferred sends the deferred appends of all groups.
func (s *Set) sendDeferred() {
	list := s.lists.deferred
	s.lists.deferred = nil
	for _, g := range list {
		g.sendDeferred()
	}
}

// sendDeferred sends the group's deferred appends. It also runs when a leadership ends, because
// only these messages tell the followers of a removed leader that the removal is committed.
func (g *Group) sendDeferred() {
	deferred := g.lead.deferred
	g.lead.deferred = nil
	for _, m := range deferred {
		if to := g.nodeOf(kv.ReplicaID(m.GetTo())); to != 0 {
			g.transmit(to, m)
		}
	}
}
