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
// No request waits for a follower to learn the commit index. Follower reads
// depend on closed timestamps, and a leader sleeps only after the follower has responded (L26). An
// empty probe is delayed by one tick.

// appendFilter holds back a leader's appends that are empty, or large and not needed yet.
type appendFilter struct {
	group    *Group
	deferred []*raftpb.Message // empty appends, at most one per follower
	large    largeAppends
}

func (a *appendFilter) end() {
	a.deferred = nil
	a.large = largeAppends{}
}

// sendNow reports whether append m should be sent now. If not, m was deferred or duplicates an
// append that is already in flight.
func (a *appendFilter) sendNow(m *raftpb.Message) bool {
	g := a.group
	if g.status.role != Leader {
		return true
	}
	a.deferred = slices.DeleteFunc(a.deferred, func(h *raftpb.Message) bool { return h.GetTo() == m.GetTo() })
	a.large.holdEntries(m)
	a.emptyProbe(m)
	if len(m.GetEntries()) > 0 && !a.large.admit(m, &g.set.flow, g.set.env) {
		return false
	}
	if len(m.GetEntries()) > 0 { // check again: admit may have removed the entries
		return true
	}
	if len(a.deferred) == 0 {
		g.set.lists.deferred = append(g.set.lists.deferred, g)
	}
	a.deferred = append(a.deferred, m)
	return false
}

// probeBytesMax is the size of the entries up to which a probe is cheap enough to repeat.
const probeBytesMax = 64 << 10

// emptyProbe removes the entries from a sizable append to a follower whose position is unknown. Raft
// repeats such a probe after every heartbeat response. Heartbeats overtake it on a thin link, which the
// duplicates would then fill (L113). Large entries have their own record of duplicates.
func (a *appendFilter) emptyProbe(m *raftpb.Message) {
	if size := entryBytes(m); size <= probeBytesMax || size > a.group.set.flow.MessageBytesMax {
		return
	}
	a.group.FollowerLogs(func(f FollowerLog) {
		if uint64(f.Replica) == m.GetTo() && !f.Streaming {
			m.Entries = nil
		}
	})
}

func entryBytes(m *raftpb.Message) (size uint64) {
	for _, e := range m.GetEntries() {
		size += uint64(len(e.GetData()))
	}
	return size
}

// sendDeferred sends the deferred appends of all groups.
func (s *Set) sendDeferred() {
	list := s.lists.deferred
	s.lists.deferred = nil
	for _, g := range list {
		g.lead.appends.sendDeferred()
	}
}

// sendDeferred sends the group's deferred appends. It also runs when a leadership ends, because
// only these messages tell the followers of a removed leader that the removal is committed.
func (a *appendFilter) sendDeferred() {
	deferred := a.deferred
	a.deferred = nil
	for _, m := range deferred {
		if to := a.group.nodeOf(kv.ReplicaID(m.GetTo())); to != 0 {
			a.group.transmit(to, m)
		}
	}
}
