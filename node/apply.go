package node

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
)

type applyKind uint8

const (
	applyEntries applyKind = iota
	applyCreate            // a new replica's first state, flushed
	applyInstall           // a snapshot takes the place of what is there
	applyDestroy           // the replica's data and state go
	applyClaim             // a new replica's keys, before anything of it is made
	applyAdopt             // the state that a split has left for a new replica is read
	applyFlush             // what a replica has applied becomes durable, before it is destroyed
)

// Apply is work against the engine. While it is under way the replica's machine belongs to
// whoever runs it.
type Apply struct {
	kind    applyKind
	rep     *replica
	entries []*raftpb.Entry
	confs   []*raftpb.ConfState // in force after entries[i]; nil for other entries
	writes  [][]core.Write      // of the system partition, by entry
	done    replication.Responses

	state     *mvcc.ReplicaState // claim, create, install: the state to begin with
	making    making             // claim, adopt
	snapshot  *Snapshot          // install
	keys      systemKeys         // of the system partition, after its install
	digests   []*DigestTask      // found among the entries
	fromSplit []*kv.Descriptor   // the partitions that the entries have split off
	summary   applied            // of the applied state, after the run; before it only its Counters, newly measured
	reached   reached
	damage    error // why the replica cannot be applied to
	deferred  bool
}

// making is what concerns a replica that is about to be made.
type making struct {
	creation *creation      // claim
	holder   kv.PartitionID // claim: the partition that has some of the keys, 0 = none
	birth    *Birth         // adopt
}

// Deferred reports whether nobody waits for the end of the work: the next turn will do.
func (a *Apply) Deferred() bool { return a.deferred }

// ChangesSpans tells the simulator whether the work, once done, may have changed which keys the engine's replicas have.
func (a *Apply) ChangesSpans() bool { return a.kind != applyEntries || len(a.fromSplit) > 0 }

// Partition is the partition that the work is for.
func (a *Apply) Partition() kv.PartitionID {
	if a.rep != nil {
		return a.rep.group.Partition()
	}
	return a.state.Descriptor.Partition
}

// Bytes is how much the entries hold.
func (a *Apply) Bytes() (n int64) {
	for _, e := range a.entries {
		n += int64(len(e.GetData()))
	}
	return n
}

// reached is how far the state machine came.
type reached struct {
	index kv.LogIndex
	term  kv.Term
}

// applyBatchBytesMax is when a batch of applies is committed before its end: the engine keeps a batch in memory, twice
// for a while, and has a limit for it.
const applyBatchBytesMax = 32 << 20

// RunApplies brings the effects into the engine, in order: all entries in one batch, broken
// only where something must stand alone or it gets too large. An error is fatal for the store. While the disk is
// full, or the process has too few descriptors, it calls wait and tries again, until wait says no; nil: these are errors
// like any other.
//
// A replica that cannot be applied to, since what the engine or the log holds of it is damaged, concerns no other one: nothing of
// the run becomes part of its state, and the node learns of it by Applied.
func RunApplies(e *mvcc.Engine, applies []*Apply, wait func(error) bool) error {
	r := runner{engine: e, wait: wait, applies: applies}
	for {
		err := r.all()
		if err == nil || !r.again {
			return err
		}
		if err := r.rollBack(); err != nil {
			return err
		}
	}
}

type runner struct {
	engine  *mvcc.Engine
	applies []*Apply
	at      int  // the one under way
	from    int  // what is before it is committed; those of entries may have been begun
	again   bool // what is not committed is to be run again
	batch   *mvcc.Batch
	flush   bool
	wait    func(error) bool
}

func (r *runner) all() error {
	for r.at = r.from; r.at < len(r.applies); r.at++ {
		if err := r.run(r.applies[r.at]); err != nil {
			return err
		}
	}
	r.at = len(r.applies) - 1
	return r.commit()
}

// takeBack throws away what is not committed, and brings all machines back to what is. Entries that were committed
// are not applied again.
func (r *runner) rollBack() error {
	r.again = false
	if r.batch != nil {
		r.batch.Discard()
		r.batch = nil
	}
	for _, a := range r.applies[r.from:] {
		if a.kind != applyEntries || a.rep.damage != nil {
			continue
		}
		var s mvcc.ReplicaState
		var ok bool
		err := r.withRetry(func() (err error) {
			s, ok, err = r.engine.ReplicaState(a.rep.machine.State().Descriptor.Partition)
			return err
		})
		switch {
		case kv.KindOf(err) == kv.Corruption:
			a.rep.damage = err
		case err != nil:
			return err
		case ok:
			a.rep.machine = machine.New(&s)
		}
	}
	return nil
}

// patiently does something that a full disk, or too few descriptors, refuse without having done any of it.
func (r *runner) withRetry(do func() error) error {
	for {
		err := do()
		if k := kv.KindOf(err); k != kv.DiskFull && k != kv.Unavailable || r.wait == nil || !r.wait(err) {
			return err
		}
	}
}

func (r *runner) open() *mvcc.Batch {
	if r.batch != nil {
		return r.batch
	}
	const large = 64 << 10
	if n := r.applies[r.at].Bytes(); n > large {
		r.batch = r.engine.NewBatchOf(int(n))
	} else {
		r.batch = r.engine.NewBatch()
	}
	return r.batch
}

func (r *runner) commit() error {
	b := r.batch
	r.batch = nil
	if b != nil {
		if err := r.withRetry(b.Commit); err != nil {
			return err
		}
	}
	r.from = r.at
	if r.flush {
		r.flush = false
		return r.withRetry(r.engine.Flush)
	}
	return nil
}

func (r *runner) run(a *Apply) error {
	switch a.kind {
	case applyClaim:
		return r.claim(a)
	case applyAdopt:
		return r.adopt(a)
	case applyFlush:
		r.flush = true
		return nil
	case applyCreate:
		r.flush = true
		return r.open().SetReplicaState(a.state.Descriptor.Partition, a.state)
	case applyInstall:
		if err := r.commit(); err != nil {
			return err
		}
		if err := r.ingest(a); err != nil {
			return err
		}
		r.from = r.at + 1
		return a.readSystem(r.engine)
	case applyDestroy:
		return r.destroy(a)
	}
	return r.entries(a)
}

// ingest takes a snapshot in: with DiskFull nothing was done, and it is tried again. There is no way
// back: the log has the intent, and raft counts on the snapshot.
func (r *runner) ingest(a *Apply) error {
	return r.withRetry(func() error { return a.snapshot.Sink.Ingest(a.state) })
}

func (r *runner) entries(a *Apply) error {
	if a.damage = a.rep.damage; a.damage != nil {
		a.deferred = false
		return nil
	}
	m := a.rep.machine
	for i, e := range a.entries {
		index := kv.LogIndex(e.GetIndex())
		if index <= m.State().Applied {
			continue // handed out again after a restart (rule 49)
		}
		if upper := splitOff(e); upper != nil {
			if err := r.cut(a, i, upper); err != nil {
				return err
			}
			continue
		}
		checks, err := a.entry(i, e, r.open())
		switch kv.KindOf(err) {
		case kv.Corruption:
			a.rep.damage, r.again = err, true
		case kv.Unavailable: // something that the entry needs cannot be read now
			r.again = r.wait != nil && r.wait(err)
		}
		if err != nil {
			return err
		}
		if len(checks) > 0 {
			if err := r.digest(a, index, checks); err != nil {
				return err
			}
		}
		if r.batch != nil && r.batch.Len() > applyBatchBytesMax {
			if err := r.commitProgress(m); err != nil {
				return err
			}
		}
	}
	m.SetCounters(a.summary.Counters)
	if err := m.Finish(r.open()); err != nil {
		return err
	}
	s := m.State()
	a.reached = reached{s.Applied, s.AppliedTerm}
	a.summary = summaryOf(s)
	return nil
}

// summaryOf is what the loop keeps of an applied state. What is flushed is known when the
// state was just read from the disk.
func summaryOf(s *mvcc.ReplicaState) applied {
	return applied{gc: s.GC, horizon: s.Horizon, Counters: s.Counters, flushed: s.Applied}
}

// readSystem reads the system partition's keys back, for the state that lives in the loop.
func (a *Apply) readSystem(e *mvcc.Engine) error {
	if a.rep.resident == nil {
		return nil
	}
	return e.SystemScan(corePrefix, func(key string, value []byte) error {
		a.keys = append(a.keys, core.Write{Key: key[len(corePrefix):], Value: slices.Clone(value)})
		return nil
	})
}

// upToHere commits what was applied, with how far the replica under way has come.
func (r *runner) commitProgress(m *machine.Machine) error {
	if err := m.Finish(r.open()); err != nil {
		return err
	}
	return r.commit()
}

// digest takes the engine as it is right after the entry, for a comparison of replicas.
func (r *runner) digest(a *Apply, index kv.LogIndex, checks []uint64) error {
	if err := r.commitProgress(a.rep.machine); err != nil {
		return err
	}
	s := a.rep.machine.State()
	for _, id := range checks {
		reader, err := r.engine.NewReader()
		if err != nil {
			return err
		}
		a.digests = append(a.digests, &DigestTask{
			reader: reader, span: s.Descriptor.Span, gc: s.GC,
			digest: Digest{Partition: s.Descriptor.Partition, Check: id, Index: index, Replica: s.Replica},
		})
	}
	return nil
}

// entry applies one entry. It returns the ids of the checks that the entry asks for.
func (a *Apply) entry(i int, e *raftpb.Entry, b *mvcc.Batch) ([]uint64, error) {
	m := a.rep.machine
	index, term := kv.LogIndex(e.GetIndex()), kv.Term(e.GetTerm())
	data := e.GetData()
	if a.writes != nil {
		for _, w := range a.writes[i] {
			if err := putSystem(b, w); err != nil {
				return nil, err
			}
		}
	}
	if e.GetType() != raftpb.EntryNormal || a.rep.resident != nil {
		data = nil // what is not a partition's command was decided in the loop
	}
	res, err := m.Apply(index, term, data, b)
	if err == nil && e.GetType() != raftpb.EntryNormal {
		err = reconfigure(m, a.confs[i], e)
	}
	return res.Digests, err
}

// The kinds of system keys: those of the system partition's state, which travel with its
// snapshots, and this store's own.
const (
	corePrefix      = "core/"
	tombstonePrefix = "tombstone/"
)

func putSystem(b *mvcc.Batch, w core.Write) error {
	if w.Value == nil {
		return b.DeleteSystem(corePrefix + w.Key)
	}
	return b.PutSystem(corePrefix+w.Key, w.Value)
}

// reconfigure makes a configuration change part of the applied state.
func reconfigure(m *machine.Machine, conf *raftpb.ConfState, e *raftpb.Entry) error {
	cc := &raftpb.ConfChangeV2{}
	if err := proto.Unmarshal(e.GetData(), cc); err != nil {
		return kv.Errorf(kv.Corruption, "the configuration change at log index %d cannot be read: %v", e.GetIndex(), err)
	}
	raw, err := proto.Marshal(conf)
	if err != nil {
		return kv.Errorf(kv.Internal, "a configuration has no encoding: %v", err)
	}
	m.SetConfState(raw)
	m.SetDescriptor(replication.NextDescriptor(&m.State().Descriptor, cc, conf))
	return nil
}
