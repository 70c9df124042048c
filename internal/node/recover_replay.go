package node

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
)

// Stopped gives access to the log and engine of a node that is not running, for recovery after the
// loss of a majority.
type Stopped struct {
	Node   kv.NodeID
	Log    *wal.Log
	Groups *wal.Recovered
	Engine *mvcc.Engine

	outdatedReplicas map[kv.PartitionID]kv.ReplicaID // nil until SetOutdated
}

// replay applies the log of one replica offline, without a Raft group.
type replay struct {
	recovery.Replica
	store     *Stopped
	state     mvcc.ReplicaState // current state in the engine
	core      *coreReplica      // set only for the system partition
	parent    *replay           // the replica whose possibly uncommitted split created this one, or nil
	fromSplit []*replay         // replicas created by the splits in this replica's log
}

// replayAll applies the complete logs of all replicas, including the replicas that splits create
// along the way. For a replica for which stays returns true, it applies only committed entries.
//
// A replica that stays returns to its Raft group, whose next leader may overwrite its uncommitted
// entries. In any other replica, such an entry may be the last copy of a write that the lost
// majority has acknowledged.
func (s *Stopped) replayAll(stays func(*mvcc.ReplicaState) bool) ([]*replay, error) {
	states, err := s.Engine.Replicas()
	if err != nil {
		return nil, err
	}
	var all []*replay
	for i := range states {
		all = append(all, &replay{store: s, state: states[i]})
	}
	for i := 0; i < len(all); i++ {
		r := all[i]
		if err := r.noteDamage(cmp.Or(r.run(stays(&r.state)), r.checkOutvoted(), r.checkOutdated())); err != nil {
			return nil, err
		}
		r.ID = r.state.Replica
		r.Descriptor = r.state.Descriptor
		r.Term = max(r.Term, r.state.AppliedTerm)
		r.End = recovery.Position{Partition: r.Descriptor.Partition, Term: r.state.AppliedTerm, Index: r.state.Applied}
		// A new group is neither frozen nor sealed.
		r.Changing = r.Changing || r.state.MergingInto != 0 || r.state.Sealed
		if r.parent != nil {
			r.End = r.parent.End
			r.Voters = r.parent.Voters
		}
		// The fault may be in either half of a split.
		if r.Damage == kv.AsError(errOutvoted()).Message || r.Damage == kv.AsError(errOutdated()).Message {
			for _, upper := range r.fromSplit {
				upper.Damage = r.Damage
			}
		}
		all = append(all, r.fromSplit...)
	}
	return all, nil
}

// noteDamage records a corruption error and returns any other error. The engine still holds an
// earlier valid state of a damaged replica, which may be the best one left.
func (r *replay) noteDamage(err error) error {
	if kv.KindOf(err) != kv.Corruption {
		return err
	}
	r.Damage = kv.AsError(err).Message
	return nil
}

func (r *replay) run(committedOnly bool) error {
	if err := r.loadCore(); err != nil {
		return err
	}
	g := r.store.Groups.Find(r.state.Descriptor.Partition)
	switch {
	case g == nil && justSplitOff(&r.state) && !r.store.Groups.Unaccounted:
		r.Changing = true
		return r.noteVoters()
	case g == nil:
		return kv.Errorf(kv.Corruption, "the replica's log is lost")
	}
	// The replica has a log, so its split was committed.
	r.parent = nil
	hard, reset, err := reconcile(g, &r.state)
	r.Term = hard.Term
	if err != nil {
		return err
	}
	if reset {
		return r.noteVoters()
	}
	if err := r.applyUpTo(g.View, hard.Commit, true); err != nil {
		return err
	}
	if err := r.noteVoters(); err != nil || committedOnly {
		return err
	}
	return r.applyUpTo(g.View, g.View.LastIndex(), false)
}

func (r *replay) loadCore() error {
	if r.state.Descriptor.Partition != kv.SystemPartition {
		return nil
	}
	r.core = &coreReplica{machine: core.New(core.Options{}, nil)}
	a := &Apply{rep: &replica{leaderLogic: leaderLogic{resident: r.core}}}
	if err := a.readSystem(r.store.Engine); err != nil {
		return err
	}
	return r.core.load(a.system)
}

// noteVoters records the voters of the applied configuration as a set that may be in effect.
func (r *replay) noteVoters() error {
	conf, err := confOf(&r.state)
	for _, half := range [][]uint64{conf.GetVoters(), conf.GetVotersOutgoing()} {
		var voters []kv.ReplicaID
		for _, id := range half {
			voters = append(voters, kv.ReplicaID(id))
		}
		if voters != nil {
			r.Voters = append(r.Voters, voters)
		}
	}
	return err
}

// applyUpTo applies the entries up to last in batches. A configuration change always ends a batch.
func (r *replay) applyUpTo(v *wal.View, last kv.LogIndex, committed bool) error {
	const readBytes = 1 << 20
	for r.state.Applied < last {
		entries, err := v.Entries(r.state.Applied+1, last+1, readBytes, r.store.Log.Read)
		if err != nil {
			return err
		}
		change := slices.IndexFunc(entries, func(e wal.Entry) bool {
			return raftpb.EntryType(e.Type) != raftpb.EntryNormal
		})
		if change >= 0 {
			entries = entries[:change+1]
		}
		var parent *replay
		if change >= 0 && !committed {
			parent = r
			r.Changing = true
		}
		if err = r.apply(entries, parent); err == nil && parent != nil {
			err = r.noteVoters()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// apply processes entries as the event loop would and then runs the applier on them. Replicas that
// the entries split off get the given parent.
func (r *replay) apply(entries []wal.Entry, parent *replay) (err error) {
	a := &Apply{
		kind:    applyEntries,
		rep:     &replica{applier: applier{machine: machine.New(&r.state)}},
		summary: summaryOf(&r.state),
		confs:   make([]*raftpb.ConfState, len(entries)),
		writes:  make([][]core.Write, len(entries)),
	}
	if r.core != nil {
		a.rep.resident = r.core
	}
	for i, x := range entries {
		e := &raftpb.Entry{
			Index: new(uint64(x.Index)),
			Term:  new(uint64(x.Term)),
			Type:  raftpb.EntryType(x.Type).Enum(),
			Data:  x.Data,
		}
		a.entries = append(a.entries, e)
		switch {
		case e.GetType() != raftpb.EntryNormal:
			a.confs[i], err = confAfter(&r.state, e)
		case r.core != nil && len(x.Data) > 0:
			a.writes[i], err = r.core.apply(e)
		}
		if err != nil {
			return err
		}
	}
	err = RunApplies(r.store.Engine, []*Apply{a}, nil, nil)
	for _, d := range a.digests {
		d.reader.Close()
	}
	if err = cmp.Or(err, a.damage); err != nil {
		return err
	}
	r.state = *a.rep.machine.State()
	for _, d := range a.fromSplit {
		s, _, err := r.store.Engine.ReplicaState(d.Partition)
		if err != nil {
			return err
		}
		r.fromSplit = append(r.fromSplit, &replay{store: r.store, state: s, parent: parent})
	}
	return nil
}

// confAfter returns the configuration that Raft would have after applying e.
func confAfter(s *mvcc.ReplicaState, e *raftpb.Entry) (*raftpb.ConfState, error) {
	before, err := confOf(s)
	if err != nil {
		return nil, err
	}
	cc := &raftpb.ConfChangeV2{}
	c := confchange.Changer{Tracker: tracker.MakeProgressTracker(1, 0), LastIndex: e.GetIndex()}
	t := &c.Tracker
	if err = proto.Unmarshal(e.GetData(), cc); err == nil {
		t.Config, t.Progress, err = confchange.Restore(c, before)
	}
	switch autoLeave, joint := cc.EnterJoint(); {
	case err != nil:
	case cc.LeaveJoint():
		t.Config, t.Progress, err = c.LeaveJoint()
	case joint:
		t.Config, t.Progress, err = c.EnterJoint(autoLeave, cc.Changes...)
	default:
		t.Config, t.Progress, err = c.Simple(cc.Changes...)
	}
	if err != nil {
		return nil, kv.Errorf(kv.Corruption, "the configuration change at log index %d cannot be applied: %v",
			e.GetIndex(), err)
	}
	return t.ConfState(), nil
}
