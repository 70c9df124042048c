package node

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// recoveredKey is the system key that holds the cluster ID of the last recovery plan applied to the
// engine.
const recoveredKey = "recovered"

// Recover executes this node's part of a recovery plan. It replays the logs, updates the engine in
// one batch, and then makes the log consistent with the engine. It can be called again after a
// crash, provided that the node has not run in between.
func (s *Stopped) Recover(plan *recovery.Plan, now kv.Timestamp) error {
	x := &rewrite{Stopped: s, plan: plan, parts: map[kv.PartitionID]*recovery.Partition{}}
	for i := range plan.Partitions {
		x.parts[plan.Partitions[i].Descriptor.Partition] = &plan.Partitions[i]
	}
	// The engine's part must not run twice, because it removes the replicas that it reads from. Its
	// batch therefore includes the plan's ID. The log's part skips the records that exist already.
	id := binary.BigEndian.AppendUint64(nil, plan.Core.Cluster)
	taken, _, err := s.Engine.SystemGet(recoveredKey)
	if err == nil && !bytes.Equal(taken, id) {
		err = x.engine(id, plan.Records(now))
	}
	if err != nil {
		return err
	}
	return x.log()
}

// rewrite is the state of one call to Recover.
type rewrite struct {
	*Stopped
	plan  *recovery.Plan
	parts map[kv.PartitionID]*recovery.Partition
	old   map[kv.PartitionID]*mvcc.ReplicaState // the replicas being removed
	batch *mvcc.Batch
}

// planned reports whether the plan places this replica on this node.
func (x *rewrite) planned(p kv.PartitionID, id kv.ReplicaID) bool {
	return x.parts[p] != nil && x.parts[p].Descriptor.NodeOf(id) == x.Node
}

// own returns the partitions that the plan gives a replica on this node, in key order.
func (x *rewrite) own() (own []*recovery.Partition) {
	for i := range x.plan.Partitions {
		if _, here := x.plan.Partitions[i].Descriptor.ReplicaOn(x.Node); here {
			own = append(own, &x.plan.Partitions[i])
		}
	}
	return own
}

func (x *rewrite) engine(id []byte, records *core.Records) error {
	all, err := x.replayAll(func(s *mvcc.ReplicaState) bool { return x.planned(s.Descriptor.Partition, s.Replica) })
	if err != nil {
		return err
	}
	x.batch = x.Engine.NewBatch()
	err = cmp.Or(
		x.removeReplicas(all),
		x.removeData(),
		x.writeCore(records),
		x.makeReplicas(),
		x.batch.PutSystem(recoveredKey, id),
	)
	if err != nil {
		x.batch.Discard()
		return err
	}
	if err := x.batch.Commit(); err != nil {
		return err
	}
	return x.Engine.Flush()
}

// removeReplicas deletes the state of the replicas that are not in the plan and writes their
// tombstones. It keeps their data.
func (x *rewrite) removeReplicas(all []*replay) error {
	x.old = map[kv.PartitionID]*mvcc.ReplicaState{}
	for _, r := range all {
		p := r.Descriptor.Partition
		if x.planned(p, r.ID) {
			continue
		}
		x.old[p] = &r.state
		if err := deleteState(x.batch, p, r.ID); err != nil {
			return err
		}
	}
	return nil
}

// removeData deletes all keys that no planned replica on this node retains.
func (x *rewrite) removeData() error {
	const noPartition = 0
	from := kv.SystemSpan().Start
	for _, p := range x.own() {
		if p.Action == recovery.Empty {
			continue
		}
		if err := x.batch.DeleteReplica(noPartition, kv.Span{Start: from, End: p.Descriptor.Span.Start}); err != nil {
			return err
		}
		from = p.Descriptor.Span.End
	}
	return x.batch.DeleteReplica(noPartition, kv.Span{Start: from})
}

// writeCore deletes the core's old state, and writes the new state if the plan gives this node a
// replica of the core.
func (x *rewrite) writeCore(records *core.Records) error {
	err := x.Engine.SystemScan(corePrefix, func(key string, _ []byte) error { return x.batch.DeleteSystem(key) })
	if _, here := x.plan.Partitions[0].Descriptor.ReplicaOn(x.Node); err != nil || !here {
		return err
	}
	keys, err := records.Keys()
	for _, w := range keys {
		err = cmp.Or(err, putSystem(x.batch, w))
	}
	return err
}

func (x *rewrite) makeReplicas() error {
	for _, p := range x.own() {
		if p.Action == recovery.Keep {
			continue
		}
		if err := x.makeReplica(p); err != nil {
			return err
		}
	}
	return nil
}

// makeReplica writes the state of the sole replica of a new Raft group.
func (x *rewrite) makeReplica(p *recovery.Partition) error {
	d := &p.Descriptor
	s := (&creation{desc: d, replica: d.Replicas[0].ID}).state()
	// Start past firstIndex, at which the replica would be mistaken for one created by a split.
	s.Applied = firstIndex + 1
	s.AppliedTerm = x.plan.Term
	if p.Action != recovery.Empty {
		from := x.old[p.Source]
		if from == nil || !from.Descriptor.Span.ContainsSpan(d.Span) {
			return kv.Errorf(kv.Corruption,
				"node %d does not have the replica of partition %d that its description listed; "+
					"restore the copies of the data directories and make a new plan",
				x.Node, p.Source)
		}
		s.Applied = from.Applied + 1
		s.GC = from.GC
		s.Horizon = from.Horizon
		s.Counters = from.Counters
		// Damage was already reported and must not prevent the recovery of other partitions.
		if err := x.endOrphans(d.Span); err != nil && kv.KindOf(err) != kv.Corruption {
			return err
		}
	}
	if p.Revision != 0 {
		if err := revision.Jump(x.batch, s, p.Revision); err != nil {
			return err
		}
	}
	return x.batch.SetReplicaState(d.Partition, s)
}

// endOrphans ends the transactions that would wait forever for a lost anchor or participant.
// All other transactions resolve on their own, because an anchor partition without a record reports
// "aborted".
func (x *rewrite) endOrphans(span kv.Span) error {
	reader, err := x.Engine.NewReader()
	if err != nil {
		return err
	}
	defer reader.Close()
	return cmp.Or(reader.Locks(span, func(l *mvcc.Lock) (err error) {
		if !x.plan.Reaches(recovery.Anchor{Partition: l.Partition, Key: l.Anchor}) {
			_, _, err = x.batch.TakeLock(l.Key, l.Strength, l.ID)
		}
		return err
	}), reader.Records(span, func(r *mvcc.Record) error {
		before := len(r.Participants)
		r.Participants = slices.DeleteFunc(r.Participants, func(p mvcc.Participant) bool {
			return x.parts[p.Partition] == nil
		})
		switch {
		case len(r.Participants) == before:
			return nil
		// A record without participants has nobody left to inform. A staging record is decided by
		// its participants, and one of them is lost, so deleting it aborts the transaction.
		case len(r.Participants) == 0 || r.State == mvcc.RecordStaging:
			return x.batch.DeleteRecord(r.Anchor, r.ID)
		}
		return x.batch.ReplaceRecord(r)
	}))
}

// log writes tombstones for the removed replicas and starts the logs of the new ones.
func (x *rewrite) log() error {
	var records []wal.Append
	for _, g := range x.Groups.Groups {
		if id := g.View.ReplicaID(); id != 0 && !x.planned(g.Group, id) {
			records = append(records, wal.Append{Group: g.Group, Mark: wal.Mark{Kind: wal.MarkTombstone, Replica: id}})
		}
	}
	for _, p := range x.own() {
		id := p.Descriptor.Partition
		if g := x.Groups.Find(id); p.Action == recovery.Keep || g != nil && x.planned(id, g.View.ReplicaID()) {
			continue
		}
		s, _, err := x.Engine.ReplicaState(id)
		if err != nil {
			return err
		}
		records = append(records, wal.Append{
			Group: id, Mark: wal.Mark{Kind: wal.MarkCreate, Replica: s.Replica, Index: s.Applied, Term: s.AppliedTerm},
			HardState: &wal.HardState{Term: s.AppliedTerm, Commit: s.Applied},
		})
	}
	_, err := x.Log.Write(records, true)
	return err
}
