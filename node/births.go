package node

import (
	"maps"
	"slices"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/wal"
)

// A replica that a split makes is first in the engine, then in the log, and nothing is flushed in between. So a crash may leave
// it in either one alone (docs/design/splits.md, X5 and X6).

// Birth is what a node tells itself when it has applied a cut: the new partition may fall to another loop.
type Birth struct {
	Partition kv.PartitionID
	First     bool // this node led the partition that was split
	Again     bool // the cut may have been applied in an earlier life as well
}

// unborn are the replicas that the log had at the start, with a term that some leader had, and the engine had not. They may have
// voted, so they are never made anew. They go on when their cut is applied again.
type logOnly struct {
	groups      map[kv.PartitionID]*wal.GroupState
	recordsLost bool // records of the log are lost, which may be of further ones
}

// of is the id of the partition's replica, 0 if there is none.
func (u *logOnly) of(p kv.PartitionID) kv.ReplicaID {
	if g := u.groups[p]; g != nil {
		return g.View.ReplicaID()
	}
	return 0
}

// refs names them for the core, which has those dropped that are no members any more.
func (u *logOnly) refs() (refs []core.ReplicaRef) {
	for _, p := range slices.Sorted(maps.Keys(u.groups)) {
		refs = append(refs, core.ReplicaRef{Partition: p, Replica: u.of(p)})
	}
	return refs
}

// newborn reports whether a state is as a cut has left it.
func justSplitOff(s *mvcc.ReplicaState) bool {
	return s.Applied == firstIndex && s.AppliedTerm > firstTerm
}

// nameless is the state of a replica of which no more is known than that it is, or was, here.
func stubState(p kv.PartitionID, id kv.ReplicaID) *mvcc.ReplicaState {
	return &mvcc.ReplicaState{Replica: id, Descriptor: kv.Descriptor{Partition: p}}
}

// birth asks the applier for what a cut has left.
func (x *creations) birth(b *Birth) {
	x.applies.add(&Apply{kind: applyAdopt, state: stubState(b.Partition, 0), making: making{birth: b}})
}

// adopted goes on with a replica that a cut has left, unless somebody sees to it already.
func (x *creations) adopted(a *Apply) {
	s, p := a.state, a.Partition()
	c := x.creating[p]
	if !justSplitOff(s) || x.loop.replicas[p] != nil || c != nil && !c.claims || x.damage.of(p) != nil || x.tombstones.isDestroying(p) {
		return
	}
	delete(x.creating, p)
	g := x.logOnly.groups[p]
	delete(x.logOnly.groups, p)
	if err := x.bootReplica(g, s, a.making.birth); err != nil {
		x.damage.add(s, err)
	}
	if r := x.loop.replicas[p]; r != nil {
		delete(x.stopped, p)
		x.damage.replicaMade(p)
		x.reports.changed(r)
	}
}

// bear begins the log of a newborn replica. Its terms go on from that of the cut: so no commit that was made before names the
// term of one of its leaders (rule X8).
func (x *creations) initLog(s *mvcc.ReplicaState, first bool) {
	p := s.Descriptor.Partition
	m := wal.Mark{Kind: wal.MarkCreate, Replica: s.Replica, Index: s.Applied, Term: s.AppliedTerm}
	c := &creation{desc: &s.Descriptor, replica: s.Replica, fromSplit: s, first: first}
	c.mark = replication.MarkAppend(p, m, &wal.HardState{Term: s.AppliedTerm, Commit: s.Applied})
	x.creating[p] = c
	x.loop.out.Appends = append(x.loop.out.Appends, c.mark)
}
