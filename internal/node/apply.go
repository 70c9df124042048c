package node

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/fairqueue"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/machine"
	"github.com/kvd-db/kvd/replication"
)

type applyKind uint8

const (
	applyEntries applyKind = iota
	applyCreate            // durably write the initial state of a new replica
	applyInstall           // replace the replica's state with a snapshot
	applyDestroy           // delete the replica's data and state
	applyClaim             // reserve the key span of a replica before it is created
	applyAdopt             // read the state that a split wrote for a new replica
	applyFlush             // flush a replica's applied state before it is destroyed
	applyOutvote           // durably record that a replica differs from the majority
	applySuspend           // store the list of suspended replicas
	applyRetire            // wait for the earlier applies of a replica that is being merged
	applyMerge             // replace two frozen replicas by that of the merged partition
)

// Apply is a unit of work for the applier, which writes to the engine. While an Apply is in
// progress, the replica's state machine belongs to the goroutine that runs it.
type Apply struct {
	kind     applyKind
	rep      *replica
	deferred bool

	// These fields are the input of applyEntries.
	entries []*raftpb.Entry
	confs   []*raftpb.ConfState // configuration after entries[i]; nil for normal entries
	writes  [][]core.Write      // writes of the system partition, per entry
	done    replication.Responses
	leading bool // the replica needs expiring

	// These fields are the result of applyEntries.
	reached   reached
	summary   applied          // the applied state; on input, it holds the latest Counters
	written   mvcc.Tally       // counts an entry twice if it was rerun; the next pass corrects that
	samples   []mvcc.Sample    // of the written versions
	expiring  []mvcc.Expiring  // the written versions that have lifetimes
	damage    error            // why the entries after reached could not be applied
	digests   []*DigestTask    // consistency checks that the entries requested
	fromSplit []*kv.Descriptor // partitions that the entries split off

	// These fields belong to the kinds that create, replace or destroy a replica.
	state      *mvcc.ReplicaState // initial state, for applyClaim, applyCreate and applyInstall
	creation   *creation          // for applyClaim
	holder     kv.PartitionID     // result of applyClaim: a partition that has some of the keys, or 0
	newReplica *NewReplica        // for applyAdopt
	snapshot   *Snapshot          // for applyInstall
	keys       systemKeys         // result of applyInstall: the keys of the system partition
	suspended  []core.ReplicaRef  // for applySuspend
	floor      kv.Revision        // for applyCreate; see core.Order.Floor
	convert    *core.ConvertOrder // for applyRetire and applyMerge
	merged     []core.DropOrder   // result of applyMerge: the replicas that it has replaced
}

// Deferred reports whether no request waits for this work. The host may then report its completion
// with the next event-loop iteration.
func (a *Apply) Deferred() bool { return a.deferred }

// ChangesSpans reports whether the completed work may have changed the key spans of the engine's
// replicas. The simulator uses it.
func (a *Apply) ChangesSpans() bool { return a.kind != applyEntries || len(a.fromSplit) > 0 }

// MayChangeSpans reports whether the work, which has not run yet, may change or depend on the key
// spans of the engine's replicas. Other work may run concurrently if its partitions differ.
func (a *Apply) MayChangeSpans() bool { return a.kind != applyEntries || a.confs != nil }

// Partition returns the partition that the work belongs to.
func (a *Apply) Partition() kv.PartitionID {
	if a.rep != nil {
		return a.rep.group.Partition()
	}
	return a.state.Descriptor.Partition
}

// Bytes returns the total size of the entries' data.
func (a *Apply) Bytes() (n int64) {
	for _, e := range a.entries {
		n += int64(len(e.GetData()))
	}
	return n
}

// Order tells a fairqueue.Line, the queue in which small work may pass large work, how to order the
// apply (rule S16). Entries concern only their own partition. All other kinds depend on the spans
// of other replicas, so they keep their order.
func (a *Apply) Order(largeBytes int64) (fairqueue.Kind, kv.PartitionID) {
	switch {
	case a.kind != applyEntries:
		return fairqueue.Ordered, a.Partition()
	case a.Bytes() >= largeBytes:
		return fairqueue.Large, a.Partition()
	}
	return fairqueue.Small, a.Partition()
}

// reached is the position of the last entry that the state machine applied.
type reached struct {
	index kv.LogIndex
	term  kv.Term
}

// applyBatchBytesMax is the size at which an engine batch is committed early. The engine keeps a
// batch in memory, temporarily in two copies. A batch that takes half of a small store's memtable
// would also enlarge all later memtables (rule M8).
const applyBatchBytesMax = 4 << 20

// RunApplies executes applies against the engine, in order. All entries go into one batch, which is
// split only where an operation must be committed separately or the batch grows too large. A
// returned error is fatal for the store.
//
// While the disk is full or the process is out of file descriptors, RunApplies calls wait and
// retries until wait returns false. If wait is nil, these errors are returned like any other.
//
// A replica whose engine or log data is damaged does not affect the other replicas. Its uncommitted
// changes are discarded, and the node learns of the damage through Applied.
//
// So that a large apply can be interrupted, RunApplies calls pause, unless that is nil, between the
// writes of a batch. pause may run the applies of other partitions that Order allows.
func RunApplies(e *mvcc.Engine, applies []*Apply, wait func(error) bool, pause func()) error {
	r := runner{engine: e, wait: wait, pause: pause, applies: applies}
	for {
		err := r.all()
		if err == nil || !r.rerun {
			return err
		}
		if err := r.rollBack(); err != nil {
			return err
		}
	}
}

// runner is the state of one call to RunApplies. The applies of several replicas share a batch, so
// a failed entry leaves its partial writes among those of healthy replicas. The runner then
// discards the whole batch, and repeats the work since the last commit, without the replica if that
// is damaged.
type runner struct {
	engine  *mvcc.Engine
	applies []*Apply
	at      int  // index of the Apply being run
	from    int  // applies before this index are committed; this one may be partly committed
	rerun   bool // the uncommitted work must be rerun
	batch   *mvcc.Batch
	flush   bool
	wait    func(error) bool
	pause   func()
	// unapplied holds the current apply's remaining entries, for which a new batch is sized.
	unapplied []*raftpb.Entry
}

func (r *runner) all() error {
	r.at = r.from
	for r.at < len(r.applies) {
		if err := r.run(r.applies[r.at]); err != nil {
			return err
		}
		r.at++
	}
	r.at = len(r.applies) - 1
	return r.commit()
}

// rollBack discards the uncommitted batch and resets all state machines to their committed state. A
// rerun skips the entries that were already committed.
func (r *runner) rollBack() error {
	r.rerun = false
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

// withRetry calls do, and retries while it fails because the disk is full or file descriptors are
// exhausted. Such a failure must leave no partial effect.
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
	if bytes := nextBatchBytes(r.unapplied); bytes > large {
		r.batch = r.engine.NewBatchOf(bytes)
	} else {
		r.batch = r.engine.NewBatch()
	}
	r.batch.SetPause(r.pause)
	return r.batch
}

// nextBatchBytes returns the size of the first entries, up to the one that fills a batch.
func nextBatchBytes(entries []*raftpb.Entry) (bytes int) {
	for i := 0; i < len(entries) && bytes <= applyBatchBytesMax; i++ {
		bytes += len(entries[i].GetData())
	}
	return bytes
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
	r.engine.EnableIndexes()
	switch a.kind {
	case applyClaim:
		return r.claim(a)
	case applyAdopt:
		return r.adopt(a)
	case applyRetire:
		return nil
	case applyMerge:
		return r.merge(a)
	case applyFlush:
		r.flush = true
		return nil
	case applySuspend:
		return r.storeSuspended(a.suspended)
	case applyOutvote:
		r.flush = true
		return r.open().PutSystem(outvotedKey(a.Partition(), a.state.Replica), []byte{1})
	case applyCreate:
		return r.create(a)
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

// ingest ingests a snapshot into the engine. A DiskFull error has no effect, and the ingestion is
// retried. It cannot be abandoned, because the log has recorded the intent and Raft relies on the
// snapshot.
func (r *runner) ingest(a *Apply) error {
	return r.withRetry(func() error { return a.snapshot.Sink.Ingest(a.state) })
}

func (r *runner) entries(a *Apply) error {
	a.damage = a.rep.damage
	if a.damage != nil {
		a.deferred = false
		return nil
	}
	m := a.rep.machine
	for i, e := range a.entries {
		r.unapplied = a.entries[i:]
		index := kv.LogIndex(e.GetIndex())
		if index <= m.State().Applied {
			continue // already applied before a restart (rule 49)
		}
		if upper := splitOff(e); upper != nil {
			if err := r.applySplit(a, i, upper); err != nil {
				return err
			}
			continue
		}
		checks, err := a.entry(i, e, r.open())
		switch kv.KindOf(err) {
		case kv.Corruption:
			a.rep.damage = err
			r.rerun = true
		case kv.Unavailable:
			// Data that the entry needs is temporarily unreadable.
			r.rerun = r.wait != nil && r.wait(err)
		}
		if err != nil {
			return err
		}
		if len(checks) > 0 {
			if err := r.digest(a, index, checks); err != nil {
				return err
			}
		}
		// A batch ends only between entries, and includes the applied index. The engine therefore
		// never holds a part of an entry, or data that its index does not cover.
		if r.batch != nil && r.batch.Len() > applyBatchBytesMax {
			if err := r.commitProgress(m); err != nil {
				return err
			}
		}
	}
	r.unapplied = nil
	m.SetCounters(a.summary.Counters)
	if err := m.Finish(r.open()); err != nil {
		return err
	}
	s := m.State()
	a.reached = reached{s.Applied, s.AppliedTerm}
	a.summary = summaryOf(s)
	return nil
}

// summaryOf returns the part of an applied state that the event loop keeps. Its flushed index is
// accurate only if s was just read from disk.
func summaryOf(s *mvcc.ReplicaState) applied {
	return applied{gc: s.GC, horizon: s.Horizon, Counters: s.Counters, flushed: s.Applied, mergingInto: s.MergingInto}
}

// readSystem reads the system partition's keys from the engine, so that the event loop can load the
// core's state from them.
func (a *Apply) readSystem(e *mvcc.Engine) error {
	if a.rep.resident == nil {
		return nil
	}
	return e.SystemScan(corePrefix, func(key string, value []byte) error {
		a.keys = append(a.keys, core.Write{Key: key[len(corePrefix):], Value: slices.Clone(value)})
		return nil
	})
}

// commitProgress commits the current batch together with the applied index of m.
func (r *runner) commitProgress(m *machine.Machine) error {
	if err := m.Finish(r.open()); err != nil {
		return err
	}
	return r.commit()
}

// digest opens an engine snapshot immediately after the entry at index for each consistency check
// that the entry requested.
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
			reader: reader, span: s.Descriptor.Span, gc: s.GC, generation: s.Descriptor.Generation,
			digest: Digest{Partition: s.Descriptor.Partition, Check: id, Index: index, Replica: s.Replica},
		})
	}
	return nil
}

// entry applies one entry and returns the IDs of the consistency checks that it requests.
func (a *Apply) entry(i int, e *raftpb.Entry, b *mvcc.Batch) ([]uint64, error) {
	m := a.rep.machine
	index, term := kv.LogIndex(e.GetIndex()), kv.Term(e.GetTerm())
	data := e.GetData()
	var checks []uint64
	if a.writes != nil {
		for _, w := range a.writes[i] {
			if id, ok := w.Comparison(); ok {
				checks = append(checks, id)
			}
			if err := putSystem(b, w); err != nil {
				return nil, err
			}
		}
	}
	if e.GetType() != raftpb.EntryNormal || a.rep.resident != nil {
		// Configuration changes and core commands were already processed in the event loop.
		data = nil
	}
	b.SampleWith(&a.rep.sampler)
	if a.leading {
		b.NoteExpiring(&a.expiring)
	}
	res, err := m.Apply(index, term, data, b)
	b.NoteExpiring(nil)
	b.SampleWith(nil)
	a.written = a.written.Plus(b.TakeTally())
	a.samples = append(a.samples, a.rep.sampler.Take()...)
	if err == nil && e.GetType() != raftpb.EntryNormal {
		err = reconfigure(m, a.confs[i], e)
	}
	return append(checks, res.Digests...), err
}

// These are the prefixes of the system keys. Core keys are the state of the system partition and
// are included in its snapshots. Tombstone keys are local to this store.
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

// reconfigure records a configuration change in the applied state.
func reconfigure(m *machine.Machine, conf *raftpb.ConfState, e *raftpb.Entry) error {
	cc := &raftpb.ConfChangeV2{}
	if err := proto.Unmarshal(e.GetData(), cc); err != nil {
		return kv.Errorf(kv.Corruption, "cannot decode the configuration change at log index %d: %v", e.GetIndex(), err)
	}
	raw, err := proto.Marshal(conf)
	if err != nil {
		return kv.Errorf(kv.Internal, "cannot encode the Raft configuration: %v", err)
	}
	m.SetConfState(raw)
	if into, ok := replication.MergingInto(cc); ok {
		m.SetMergingInto(into)
	}
	m.SetDescriptor(replication.NextDescriptor(&m.State().Descriptor, cc, conf))
	return nil
}
