package node

import (
	"maps"
	"slices"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// A replica created by a split is written first to the engine and then to the log, with no engine
// flush in between. After a crash, it may therefore exist in only one of the two
// (docs/design/splits.md, X5 and X6).

// NewReplica is the message that a node sends to itself after applying a split entry, to start the
// new replica. A message is needed because the new partition may belong to another event loop.
type NewReplica struct {
	Partition kv.PartitionID
	First     bool // this node led the parent partition, so its new replica campaigns first
	Again     bool // the split entry may also have been applied before a restart

	portion *portion // the new replica's size, if it need not be counted first
}

// logOnly holds the replicas that, at startup, existed in the log with a term past the initial one
// but did not exist in the engine. They may have voted, so they must never be recreated. They
// resume when their split entry is reapplied. It also holds the replicas that a merge has stopped,
// until they are dropped.
type logOnly struct {
	groups      map[kv.PartitionID]*wal.GroupState
	recordsLost bool // some log records are lost, so the list of log-only replicas may be incomplete
}

// of returns the ID of partition p's log-only replica, or 0 if there is none.
func (u *logOnly) of(p kv.PartitionID) kv.ReplicaID {
	if g := u.groups[p]; g != nil {
		return g.View.ReplicaID()
	}
	return 0
}

// refs lists the replicas for a report to the core, which orders the removal of any that are no
// longer members.
func (u *logOnly) refs() (refs []core.ReplicaRef) {
	for _, p := range slices.Sorted(maps.Keys(u.groups)) {
		refs = append(refs, core.ReplicaRef{Partition: p, Replica: u.of(p)})
	}
	return refs
}

// justSplitOff reports whether s is the state that a split or a merge wrote for a new replica, with
// no entries applied since.
//
// A replica that the core has ordered starts at the same index, but in firstTerm. A split or a
// merge takes its term from an elected leader, whose term is always higher.
func justSplitOff(s *mvcc.ReplicaState) bool {
	return s.Applied == firstIndex && s.AppliedTerm > firstTerm
}

// stubState returns a replica state that holds only the partition and replica IDs.
func stubState(p kv.PartitionID, id kv.ReplicaID) *mvcc.ReplicaState {
	return &mvcc.ReplicaState{Replica: id, Descriptor: kv.Descriptor{Partition: p}}
}

// startNewReplica asks the applier to read the state that a split wrote for the new replica.
func (x *creations) startNewReplica(b *NewReplica) {
	x.applies.add(&Apply{kind: applyAdopt, state: stubState(b.Partition, 0), newReplica: b})
}

// adopted starts a replica created by a split, now that its state has been read. It does nothing if
// the replica is already running, being created, damaged or being destroyed.
func (x *creations) adopted(a *Apply) {
	s, p := a.state, a.Partition()
	c := x.creating[p]
	if !justSplitOff(s) || x.loop.replicas[p] != nil || c != nil && !c.claiming ||
		x.damage.of(p) != nil || x.tombstones.isDestroying(p) {
		return
	}
	delete(x.creating, p)
	g := x.logOnly.groups[p]
	delete(x.logOnly.groups, p)
	if err := x.bootReplica(g, s, a.newReplica); err != nil {
		x.damage.add(s, err)
	}
	if r := x.loop.replicas[p]; r != nil {
		delete(x.stopped, p)
		x.damage.notMissing(p)
		x.reports.changed(r)
	}
}

// initLog starts the log of a replica created by a split. Its terms continue from the term of the
// split entry, so no commit from before the split can carry the term of one of its leaders (rule
// X8).
func (x *creations) initLog(s *mvcc.ReplicaState, b *NewReplica) {
	p := s.Descriptor.Partition
	m := wal.Mark{Kind: wal.MarkCreate, Replica: s.Replica, Index: s.Applied, Term: s.AppliedTerm}
	c := &creation{desc: &s.Descriptor, replica: s.Replica, fromSplit: s, newReplica: b}
	c.record = replication.MarkAppend(p, m, &wal.HardState{Term: s.AppliedTerm, Commit: s.Applied})
	x.creating[p] = c
	x.loop.out.Appends = append(x.loop.out.Appends, c.record)
}
