package node

import (
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// What the applier does when replicas come, split and go. It alone sees those of all loops, and knows who has which keys.

// claim reserves the keys of a new replica. The partition is their holder itself while the engine has a replica of it.
func (r *runner) claim(a *Apply) error {
	if err := r.commit(); err != nil { // what is made or deleted by now counts
		return err
	}
	d := &a.state.Descriptor
	if _, there := r.engine.Replica(d.Partition); there {
		a.making.holder = d.Partition
		return nil
	}
	return r.withRetry(func() (err error) {
		a.making.holder, err = r.engine.ClaimSpan(d.Partition, d.Span)
		return err
	})
}

// adopt reads the state of a replica, if there is one.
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

// splitOff is the partition that an entry splits off, nil if it is no cut.
func splitOff(e *raftpb.Entry) *kv.Descriptor {
	if e.GetType() != raftpb.EntryConfChangeV2 {
		return nil
	}
	cc := &raftpb.ConfChangeV2{}
	if proto.Unmarshal(e.GetData(), cc) != nil {
		return nil // applying it says what is wrong
	}
	return replication.SplitOff(cc)
}

// cut makes two replicas of one, in one batch (rule X4). No data move: keys do not say whose they are. Each gets half of the
// counters, until it is measured.
func (r *runner) cut(a *Apply, i int, upper *kv.Descriptor) error {
	m := a.rep.machine
	if _, err := a.entry(i, a.entries[i], r.open()); err != nil {
		return err
	}
	a.summary.Counters = halved(a.summary.Counters)
	m.SetCounters(a.summary.Counters)
	fromSplit := *m.State()
	fromSplit.Descriptor, fromSplit.Applied = *upper, firstIndex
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
	c.Keys, c.Bytes, c.Garbage = c.Keys/2, c.Bytes/2, c.Garbage/2
	return c
}

// destroy deletes a replica with the keys that it has in the engine. The loop may know of other ones: a cut is in force there
// before it is applied.
func (r *runner) destroy(a *Apply) error {
	p := a.Partition()
	if err := r.open().PutSystem(tombstoneKey(p), binary.BigEndian.AppendUint64(nil, uint64(a.state.Replica))); err != nil {
		return err
	}
	kept, ok := r.engine.Replica(p)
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
	return r.commit() // it could not be run again: the engine has forgotten the span
}

// deleteCore removes the state of the system partition, whose replica goes.
func (r *runner) deleteCore() error {
	b := r.open()
	return r.engine.SystemScan(corePrefix, func(key string, _ []byte) error { return b.DeleteSystem(key) })
}

// tombstoneKey is the system key under which the store remembers the newest destroyed replica
// id of a partition.
func tombstoneKey(p kv.PartitionID) string {
	return tombstonePrefix + string(binary.BigEndian.AppendUint64(nil, uint64(p)))
}
