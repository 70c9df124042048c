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

// mergedBytesMax is the size of the entries at which a spare's append is sent before the tick. The
// cost of a larger append depends on its bytes, so merging saves little.
const mergedBytesMax = 256 << 10

// appendFilter holds back a leader's appends that are empty, go to a spare (L136), or are large and
// not needed yet.
type appendFilter struct {
	group    *Group
	deferred []deferredAppend // at most one per follower
	listed   bool             // the group is in the Set's list of groups with deferred appends
	large    largeAppends
	thrift   thrift
}

// deferredAppend is an append that waits for the next tick.
type deferredAppend struct {
	message *raftpb.Message
	bytes   uint64 // size of its entries
}

func (a *appendFilter) end() {
	a.deferred = nil
	a.large = largeAppends{}
	a.thrift.reset()
}

// send sends append m to its follower, defers it, or drops it as the duplicate of one in flight.
func (a *appendFilter) send(m *raftpb.Message) {
	g := a.group
	if g.status.role != Leader {
		a.transmit(m)
		return
	}
	earlier := a.take(m.GetTo())
	a.large.holdEntries(m)
	a.emptyProbe(m)
	if len(m.GetEntries()) > 0 && !a.large.admit(m, &g.set.flow, g.set.env) {
		a.sendEntries(earlier)
		return
	}
	d := a.merge(earlier, m)
	if len(d.message.GetEntries()) > 0 && !a.mayWait(d) {
		a.transmit(d.message)
		return
	}
	if !a.listed {
		a.listed = true
		g.set.lists.deferred = append(g.set.lists.deferred, g)
	}
	a.deferred = append(a.deferred, d)
}

// take removes and returns the append that is deferred for a follower, if any.
func (a *appendFilter) take(to uint64) (d deferredAppend) {
	i := slices.IndexFunc(a.deferred, func(d deferredAppend) bool { return d.message.GetTo() == to })
	if i >= 0 {
		d = a.deferred[i]
		a.deferred = slices.Delete(a.deferred, i, i+1)
	}
	return d
}

// merge returns one append with the entries of an earlier append and of m. If m does not continue
// the earlier one, or both do not fit into a message, it sends the earlier one and returns m alone.
func (a *appendFilter) merge(earlier deferredAppend, m *raftpb.Message) deferredAppend {
	e, size := earlier.message, entryBytes(m)
	continues := len(e.GetEntries()) > 0 && e.GetTerm() == m.GetTerm() && lastIndex(e) == m.GetIndex()
	if !continues || earlier.bytes+size > a.group.set.flow.MessageBytesMax {
		a.sendEntries(earlier)
		m.Entries = slices.Clip(m.Entries) // a later merge must not write into Raft's array
		return deferredAppend{m, size}
	}
	e.Entries = append(e.Entries, m.GetEntries()...)
	e.Commit = m.Commit
	return deferredAppend{e, earlier.bytes + size}
}

// mayWait reports whether an append with entries can wait for the next tick. Raft counts its parts
// as in flight, so they must leave most of the follower's window open.
func (a *appendFilter) mayWait(d deferredAppend) bool {
	f := &a.group.set.flow
	return d.bytes < min(mergedBytesMax, f.MessageBytesMax, f.InflightBytesMax/4) &&
		len(d.message.GetEntries()) < f.InflightMessagesMax/4 && a.thrift.spares(d.message)
}

// sendEntries sends an append that a later one replaces, unless it is empty.
func (a *appendFilter) sendEntries(d deferredAppend) {
	if len(d.message.GetEntries()) > 0 {
		a.transmit(d.message)
	}
}

func (a *appendFilter) transmit(m *raftpb.Message) {
	if len(m.GetEntries()) > 0 {
		a.thrift.noteSent(m)
	}
	if to := a.group.nodeOf(kv.ReplicaID(m.GetTo())); to != 0 {
		a.group.transmit(to, m)
	}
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

// lastIndex returns the index at which append m ends.
func lastIndex(m *raftpb.Message) uint64 { return m.GetIndex() + uint64(len(m.GetEntries())) }

func entryBytes(m *raftpb.Message) (size uint64) {
	for _, e := range m.GetEntries() {
		size += uint64(len(e.GetData()))
	}
	return size
}

// sendDeferred sends the deferred appends of all groups, and renews their decisions on thrift
// (L137).
func (s *Set) sendDeferred() {
	list := s.lists.deferred
	s.lists.deferred = nil
	for _, g := range list {
		g.lead.appends.listed = false
		g.lead.appends.sendDeferred()
		g.lead.appends.thrift.decide()
	}
}

// sendDeferred sends the group's deferred appends. It also runs when a leadership ends, because
// only these messages tell the followers of a removed leader that the removal is committed.
func (a *appendFilter) sendDeferred() {
	deferred := a.deferred
	a.deferred = nil
	for _, d := range deferred {
		a.transmit(d.message)
	}
}

// hurry sends the deferred appends, and defers no entries for the next two ticks at least.
func (a *appendFilter) hurry() {
	a.sendDeferred()
	a.thrift.reset()
}
