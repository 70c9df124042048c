package node

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// This file contains the applier's part of creating, splitting and destroying replicas. Only the
// applier sees the replicas of all event loops, so only it knows which replica owns which keys.

// claim reserves the key span of a new replica. If the engine already has a replica of the
// partition, the partition itself is reported as the holder.
func (r *runner) claim(a *Apply) error {
	// Commit first, so that earlier creations and deletions are visible.
	if err := r.commit(); err != nil {
		return err
	}
	d := &a.state.Descriptor
	if _, there := r.engine.Replica(d.Partition); there {
		a.holder = d.Partition
		return nil
	}
	return r.withRetry(func() (err error) {
		a.holder, err = r.engine.ClaimSpan(d.Partition, d.Span)
		return err
	})
}

// create durably writes the state of a new replica. The replicas of a new keyspace share one flush.
// Learners arrive one at a time, so each would need its own (rule S22).
func (r *runner) create(a *Apply) error {
	if a.state.Applied != 0 {
		r.flush = true
		if a.floor != 0 {
			if err := revision.SetFloor(r.open(), a.state.Descriptor.Keyspace, a.floor); err != nil {
				return err
			}
		}
		return r.open().SetReplicaState(a.Partition(), a.state)
	}
	if err := r.commit(); err != nil {
		return err
	}
	r.from = r.at + 1
	return r.withRetry(func() error { return r.engine.CreateReplica(a.state) })
}

// adopt reads the state that a split wrote for a new replica from the engine, if it exists.
func (r *runner) adopt(a *Apply) error {
	if err := r.commit(); err != nil {
		return err
	}
	return r.withRetry(func() error {
		s, ok, err := r.engine.ReplicaState(a.Partition())
		if ok {
			a.state = &s
		}
		return err
	})
}

// splitOff returns the descriptor of the partition that e splits off, or nil if e is not a split
// entry.
func splitOff(e *raftpb.Entry) *kv.Descriptor {
	if e.GetType() != raftpb.EntryConfChangeV2 {
		return nil
	}
	cc := &raftpb.ConfChangeV2{}
	if proto.Unmarshal(e.GetData(), cc) != nil {
		return nil // applying the entry will report the error
	}
	return replication.SplitOff(cc)
}

// applySplit applies a split entry, turning one replica into two in a single batch (rule X4). No
// data moves, because engine keys do not include the partition. Each replica gets half of the size
// counters until its size is measured.
func (r *runner) applySplit(a *Apply, i int, upper *kv.Descriptor) error {
	m := a.rep.machine
	if _, err := a.entry(i, a.entries[i], r.open()); err != nil {
		return err
	}
	a.summary.Counters = halved(a.summary.Counters)
	m.SetCounters(a.summary.Counters)
	// The upper half starts as a copy of the parent's state, so it has the same members, GC
	// threshold and outcome horizon. It keeps the split entry's term, by which justSplitOff
	// recognizes it.
	fromSplit := *m.State()
	fromSplit.Descriptor = *upper
	fromSplit.Applied = firstIndex
	if err := r.open().SetReplicaState(upper.Partition, &fromSplit); err != nil {
		return err
	}
	if err := r.commitProgress(m); err != nil {
		return err
	}
	lower := &m.State().Descriptor
	r.engine.HoldSpan(lower.Partition, lower.Span)
	r.engine.HoldSpan(upper.Partition, upper.Span)
	a.fromSplit = append(a.fromSplit, upper)
	return nil
}

func halved(c mvcc.Counters) mvcc.Counters {
	c.Keys = c.Keys / 2
	c.Bytes = c.Bytes / 2
	c.Garbage = c.Garbage / 2
	return c
}

// destroy deletes a replica and the key span that the engine has on record for it. The event loop's
// descriptor may have a different span, because a split takes effect there before it is applied.
func (r *runner) destroy(a *Apply) error {
	// Commit first, so that the replica's last state and keys are visible.
	if err := r.commit(); err != nil {
		return err
	}
	p := a.Partition()
	replicaID := binary.BigEndian.AppendUint64(nil, uint64(a.state.Replica))
	if err := r.open().PutSystem(tombstoneKey(p), replicaID); err != nil {
		return err
	}
	kept, ok := r.engine.Replica(p)
	// A replica with a higher ID is a successor on this node, and the data is now its own.
	if !ok || kept.Replica > a.state.Replica {
		return nil
	}
	if p == kv.SystemPartition {
		if err := r.deleteCore(); err != nil {
			return err
		}
	}
	r.engine.ReleaseSpan(p)
	if err := r.open().DeleteReplica(p, kept.Descriptor.Span); err != nil {
		return err
	}
	// Commit now: this step cannot be rerun, because the engine has released the span.
	return r.commit()
}

// deleteCore deletes the state of the system partition when its replica is destroyed.
func (r *runner) deleteCore() error {
	b := r.open()
	return r.engine.SystemScan(corePrefix, func(key string, _ []byte) error { return b.DeleteSystem(key) })
}

// tombstoneKey returns the system key that stores the highest destroyed replica ID of a partition.
func tombstoneKey(p kv.PartitionID) string {
	return tombstonePrefix + string(binary.BigEndian.AppendUint64(nil, uint64(p)))
}
