package node

import (
	"encoding/binary"
	"strings"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// loadSystem loads the store's system keys: this loop's records of destroyed replicas (tombstones)
// and, on loop 0, the core's state.
func (x *creations) loadSystem(b Boot) error {
	if b.System == nil {
		return nil
	}
	b.System(func(key string, value []byte) bool {
		if key == suspendedKey {
			x.damage.suspended.load(value)
		}
		if strings.HasPrefix(key, outvotedPrefix) {
			x.damage.outvoted[key] = true
		}
		if p, ok := strings.CutPrefix(key, tombstonePrefix); ok && len(p) == 8 && len(value) == 8 {
			if id := kv.PartitionID(binary.BigEndian.Uint64([]byte(p))); x.loop.owns(id) {
				x.tombstones.add(id, kv.ReplicaID(binary.BigEndian.Uint64(value)))
			}
		}
		return true
	})
	if !x.loop.owns(kv.SystemPartition) {
		return nil
	}
	return x.core.load(func(yield func(string, []byte) bool) {
		b.System(func(key string, value []byte) bool {
			k, ok := strings.CutPrefix(key, corePrefix)
			return !ok || yield(k, value)
		})
	})
}

// boot reconciles the log with the engine for each replica of this loop (rules 50 and 52 to 56),
// and opens the replicas that still have everything they acknowledged. It does not matter which
// loop owned a replica before the restart.
func (x *creations) boot(b Boot) error {
	if b.Log == nil {
		b.Log = &wal.Recovered{}
	}
	x.logOnly = logOnly{groups: map[kv.PartitionID]*wal.GroupState{}, recordsLost: b.Log.Unaccounted}
	x.damage.outdated = b.Outdated
	known := map[kv.PartitionID]bool{}
	for i := range b.Replicas {
		s := &b.Replicas[i]
		if !x.loop.owns(s.Descriptor.Partition) {
			continue
		}
		known[s.Descriptor.Partition] = true
		if err := x.bootReplica(b.Log.Find(s.Descriptor.Partition), s, &NewReplica{Again: true}); err != nil {
			return err
		}
	}
	for _, g := range b.Log.Groups {
		if !x.loop.owns(g.Group) {
			continue
		}
		if t := g.View.Tombstone(); t != 0 {
			x.tombstones.add(g.Group, t)
		}
		if x.loop.replicas[g.Group] == nil && x.resetting[g.Group] == nil {
			x.stopped[g.Group] = g.View
		}
		switch {
		case known[g.Group]:
		case g.View.ReplicaID() == 0:
			// Write the tombstone to the engine before the log drops it, because reapplying a split
			// could otherwise revive the replica.
			x.applies.add(&Apply{kind: applyDestroy, state: stubState(g.Group, x.tombstones.of(g.Group))})
		case g.View.ReplicaID() <= b.Outdated[g.Group]:
			x.damage.add(stubState(g.Group, g.View.ReplicaID()), errOutdated())
		// Only the log has this replica. It may have voted if it is past the first term, or if its
		// records are damaged. Creating it anew could then let it vote twice in one term (rule X6).
		case g.View.HardState().Term > firstTerm || g.Fault != nil:
			x.logOnly.groups[g.Group] = g
		default:
			x.unfinished = append(x.unfinished, core.ReplicaRef{Partition: g.Group, Replica: g.View.ReplicaID()})
		}
	}
	return nil
}

// bootReplica starts a replica that exists in the engine. g is the replica's state in the log, or
// nil if the log has none.
func (x *creations) bootReplica(g *wal.GroupState, s *mvcc.ReplicaState, b *NewReplica) error {
	p := s.Descriptor.Partition
	if g != nil && g.View.Tombstone() != 0 {
		x.tombstones.add(p, g.View.Tombstone())
	}
	switch {
	case x.tombstones.of(p) >= s.Replica: // a restart interrupted the replica's removal
		x.applies.add(&Apply{kind: applyDestroy, state: stubState(p, x.tombstones.of(p))})
		return nil
	case x.damage.outvoted[outvotedKey(p, s.Replica)]:
		x.damage.add(s, errOutvoted())
		return nil
	case s.Replica <= x.damage.outdated[p]:
		x.damage.add(s, errOutdated())
		return nil
	// A replica that a split or a merge has written, and that has no log record, has never voted,
	// so its log can start now (rule X5). That does not follow if it may have run before the
	// restart and the log has lost records, because those may have been its own.
	case g == nil && justSplitOff(s) && !(b.Again && x.logOnly.recordsLost):
		x.initLog(s, b)
		return nil
	case g == nil:
		x.damage.add(s, kv.Errorf(kv.Corruption,
			"the engine has replica %d, but the log has no record of it: log records were lost", s.Replica))
		return nil
	}
	g.View.UseCache(x.loop.groups.Cache())
	h, reset, err := reconcile(g, s)
	if err != nil {
		x.damage.add(s, err)
		return nil
	}
	// The engine has ingested a snapshot, but the log has not been reset yet (rule 50, step 3).
	if reset {
		m := wal.Mark{Kind: wal.MarkReset, Index: s.Applied, Term: s.AppliedTerm}
		a := replication.MarkAppend(p, m, &h)
		x.resetting[p] = &resetting{state: s, view: g.View, hard: h, record: a}
		x.loop.out.Appends = append(x.loop.out.Appends, a)
		return nil
	}
	if _, err = x.open(s, g.View, h); kv.KindOf(err) == kv.Corruption {
		x.damage.add(s, err)
		return nil
	}
	return err
}

// resetting is a replica that cannot be opened until its log has been reset to start after a
// snapshot.
type resetting struct {
	state  *mvcc.ReplicaState
	view   *wal.View
	hard   wal.HardState
	record *replication.Append
}

func (x *creations) resetStored(a *replication.Append, pos []wal.Position) {
	p := a.Partition()
	r := x.resetting[p]
	if r == nil || r.record != a {
		return
	}
	delete(x.resetting, p)
	r.view.Stored(&a.Log, pos)
	if _, err := x.open(r.state, r.view, r.hard); err != nil {
		x.damage.add(r.state, err)
	}
}

// reconcile checks whether a replica may run again and returns its hard state. An error means that
// the replica has lost data that it acknowledged, so it must never respond under its ID again
// (rules 54 and 56). reset is true if a snapshot was ingested but the log still has to be reset
// (rule 50, step 3).
func reconcile(g *wal.GroupState, s *mvcc.ReplicaState) (h wal.HardState, reset bool, err error) {
	v := g.View
	h = v.HardState()
	if g.Fault != nil {
		return h, false, g.Fault
	}
	// The engine has applied only committed entries, so it may correct a hard state that lags
	// behind it. Raft refuses to start with an applied index above the commit index.
	h.Commit = max(h.Commit, s.Applied)
	h.Term = max(h.Term, s.AppliedTerm)
	if at, _, ok := v.Install(); ok && at == s.Applied {
		// The reset discards any later entries, which were appended before the snapshot arrived.
		return h, true, nil
	}
	switch {
	case v.ReplicaID() != s.Replica:
		err = kv.Errorf(kv.Corruption, "the engine has replica %d, but the log has replica %d",
			s.Replica, v.ReplicaID())
	case s.Applied > v.LastIndex():
		err = kv.Errorf(kv.Corruption,
			"the engine has applied log index %d, but the log ends at %d: synced log records were lost",
			s.Applied, v.LastIndex())
	case v.FirstIndex() > s.Applied+1:
		err = kv.Errorf(kv.Corruption,
			"the engine has applied log index %d, but the log begins at %d: the log records in between were lost",
			s.Applied, v.FirstIndex())
	case h.Commit > max(v.LastIndex(), s.Applied):
		err = kv.Errorf(kv.Corruption,
			"log index %d is known to be committed, but the log ends at %d: synced log records were lost",
			h.Commit, v.LastIndex())
	default:
		err = checkAppliedTerm(v, s)
	}
	return h, false, err
}

// checkAppliedTerm verifies that the log and the engine have the same term at the applied index.
func checkAppliedTerm(v *wal.View, s *mvcc.ReplicaState) error {
	if s.Applied == 0 {
		return nil
	}
	t, err := v.Term(s.Applied)
	if err != nil {
		// The log no longer knows the term before its first entry, so use the engine's.
		return v.Rebase(s.Applied, s.AppliedTerm)
	}
	if t != s.AppliedTerm {
		return kv.Errorf(kv.Corruption, "log index %d has term %d in the log and term %d in the engine",
			s.Applied, t, s.AppliedTerm)
	}
	return nil
}
