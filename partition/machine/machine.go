// Package machine implements the replicated state machine of a partition. It applies committed log
// entries to an engine batch, identically on all replicas.
package machine

import (
	"bytes"
	"slices"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Machine holds the applied state of one replica. Given the same entries, all replicas of a
// partition reach the same state. A Machine keeps only metadata and writes the data to batches.
// Only the goroutine that applies entries may use it.
type Machine struct {
	state mvcc.ReplicaState
	// changed is true if state has changed, other than in its applied index and term, since it was
	// last written to a batch.
	changed   bool
	revisions revisions
}

// Result describes the effects of one entry that the caller needs to know about.
type Result struct {
	Index      kv.LogIndex
	Writes     int            // number of commands that wrote versions
	GC         kv.Timestamp   // GC threshold after the entry
	Horizon    kv.Timestamp   // outcome horizon after the entry
	Descriptor *kv.Descriptor // new descriptor, or nil if unchanged
	Digests    []uint64       // IDs of requests to compute a digest of the state at Index
}

// New returns a Machine that starts from the applied state st.
func New(st *mvcc.ReplicaState) *Machine { return &Machine{state: *st} }

// State returns the applied state. The caller must not modify it.
func (m *Machine) State() *mvcc.ReplicaState { return &m.state }

// Apply applies all commands of an entry to the batch. It also accepts an empty entry, such as a
// new leader's first one. index must directly follow the last applied index. An error is either of
// kind Corruption or comes from the engine; the caller must then stop the replica and discard the
// batch.
func (m *Machine) Apply(index kv.LogIndex, term kv.Term, data []byte, b *mvcc.Batch) (Result, error) {
	if index != m.state.Applied+1 {
		invariant.Violated("entries must be applied consecutively: got %d after %d", index, m.state.Applied)
	}
	res := Result{Index: index}
	if len(data) > 0 {
		if err := command.Each(data, func(c *command.Command) *kv.Error { return m.command(c, b, &res) }); err != nil {
			return Result{}, err
		}
	}
	m.state.Applied = index
	m.state.AppliedTerm = term
	res.GC = m.state.GC
	res.Horizon = m.state.Horizon
	return res, nil
}

// SetConfState records the Raft configuration as of the last applied entry. The next Finish writes
// it.
func (m *Machine) SetConfState(conf []byte) {
	m.state.ConfState = conf
	m.changed = true
}

// SetDescriptor replaces the descriptor when the last applied entry was a configuration change. The
// next Finish writes it.
func (m *Machine) SetDescriptor(d *kv.Descriptor) {
	m.state.Descriptor = *d.Clone()
	m.changed = true
}

// SetMergingInto freezes the replica for a merge, or thaws it if id is 0. The next Finish writes
// it.
func (m *Machine) SetMergingInto(id kv.PartitionID) {
	m.state.MergingInto = id
	m.changed = true
}

// SetCounters records the latest measurement of the replica's size. The next Finish writes it. This
// is the only part of the state that each replica determines independently.
func (m *Machine) SetCounters(c mvcc.Counters) {
	if m.state.Counters != c {
		m.state.Counters = c
		m.changed = true
	}
}

// Finish writes the applied index and any changed state to the batch. Call it once per batch, after
// the last Apply.
func (m *Machine) Finish(b *mvcc.Batch) error {
	p := m.state.Descriptor.Partition
	if err := m.revisions.finish(m.state.Descriptor.Keyspace, b); err != nil {
		return err
	}
	if !m.changed {
		return b.SetApplied(p, m.state.Applied, m.state.AppliedTerm)
	}
	if err := b.SetReplicaState(p, &m.state); err != nil {
		return err
	}
	m.changed = false
	return nil
}

func (m *Machine) command(c *command.Command, b *mvcc.Batch, res *Result) *kv.Error {
	// Frozen replicas are merged at different log indexes, so their state must not change (rule
	// X13).
	if m.state.MergingInto != 0 && (c.Kind == command.KindHorizon || c.Kind == command.KindGC) {
		return nil
	}
	switch c.Kind {
	case command.KindWrite:
		res.Writes++
		return m.write(c, b)
	case command.KindExpire:
		res.Writes++
		return kv.AsError(m.expire(c, b))
	case command.KindAdopt:
		for i := range c.Adopted {
			if err := b.Write(c.Adopted[i].Key, c.Adopted[i].Version); err != nil {
				return kv.AsError(err)
			}
		}
	case command.KindHorizon:
		if c.Timestamp > m.state.Horizon {
			m.state.Horizon = c.Timestamp
			m.changed = true
		}
	case command.KindGC:
		// A commit's outcome is looked up in the versions that it wrote, which must be kept above
		// the outcome horizon (rule I9). The GC threshold therefore never passes the horizon.
		if g := min(c.Timestamp, m.state.Horizon); g > m.state.GC {
			m.state.GC = g
			m.changed = true
		}
	case command.KindSeal:
		m.state.Sealed = true
		m.changed = true
	case command.KindDigest:
		res.Digests = append(res.Digests, c.Digest)
	case command.KindDescriptor:
		m.descriptor(c, res)
	case command.KindImport:
		return kv.AsError(m.applyImport(c, b, res))
	case command.KindRevise, command.KindRevoke:
		return kv.AsError(m.revise(c, b, res))
	default:
		return kv.AsError(m.transaction(c, b, res))
	}
	return nil
}

// transaction applies a command of two-phase or parallel commit.
func (m *Machine) transaction(c *command.Command, b *mvcc.Batch, res *Result) error {
	switch c.Kind {
	case command.KindPrepare:
		return m.lock(c, b)
	case command.KindStage:
		return m.stage(c, b)
	case command.KindDecide:
		return m.decide(c, b, res)
	case command.KindRecord:
		res.Writes++
		if err := m.write(c, b); err != nil {
			return err
		}
		return b.PutRecord(&mvcc.Record{
			Attempt:      c.Attempt,
			State:        mvcc.RecordCommitted,
			Timestamp:    c.Timestamp,
			Participants: c.Participants,
		})
	case command.KindResolve, command.KindFold:
		return m.resolve(c, b)
	case command.KindForget:
		return b.DeleteRecord(c.Anchor, c.ID)
	}
	return nil
}

func (m *Machine) lock(c *command.Command, b *mvcc.Batch) error {
	for i := range c.Locks {
		if !m.state.Descriptor.Span.Contains(c.Locks[i].Key) {
			invariant.Violated("a partition must not lock a key outside its span: %x", []byte(c.Locks[i].Key))
		}
		if err := b.PutLock(&c.Locks[i]); err != nil {
			return err
		}
	}
	return nil
}

// resolve converts the locks of a committed transaction into versions, or drops those of an aborted
// transaction. It never touches another transaction's locks (rule F5).
func (m *Machine) resolve(c *command.Command, b *mvcc.Batch) error {
	if c.Timestamp != 0 && c.Timestamp <= m.state.GC {
		invariant.Violated("a write must be above the GC threshold: %d, %d", c.Timestamp, m.state.GC)
	}
	// A late duplicate of a Prepare can be resolved a second time, and must not replace the version
	// from the first, whose sum may differ (rule F3). Finding that version costs a lookup, which
	// First says is unnecessary.
	put := b.PutResolved
	if c.First {
		put = b.PutFirst
	}
	return takeLocks(c, b, func(k *mvcc.Lock) error {
		id := kv.TxID{}
		if c.Kind == command.KindFold && bytes.Equal(k.Key, k.Anchor) { // rule F15
			if err := b.CheckOutcome(k.Key.OutcomeKey(), c.ID, k.AsOf, c.Timestamp); err != nil {
				return err
			}
			id = c.ID
		}
		if k.Write != kv.WriteAdd {
			return m.store(put, k.Key, k.Version(c.Timestamp, id))
		}
		i, found := slices.BinarySearchFunc(c.Versions, k.Key, func(v command.Version, key kv.Key) int {
			return bytes.Compare(v.Key, key)
		})
		if !found {
			return kv.Errorf(kv.Corruption,
				"the log has no sum for the add lock of transaction %v on key %x; replace this replica",
				c.ID, []byte(k.Key))
		}
		return put(k.Key, c.Versions[i].At(c.Timestamp, id))
	})
}

// takeLocks removes the locks that the command lists, if its transaction still holds them. If the
// transaction committed, it calls put for each exclusive lock to write the version.
func takeLocks(c *command.Command, b *mvcc.Batch, put func(*mvcc.Lock) error) error {
	for i := range c.Locks {
		k, ok, err := b.TakeLock(c.Locks[i].Key, c.Locks[i].Strength, c.ID)
		switch {
		case err != nil:
			return err
		case !ok || c.Timestamp == 0 || k.Strength != mvcc.Exclusive:
			continue
		}
		checkStaged(k, c.Timestamp)
		if err := put(k); err != nil {
			return err
		}
	}
	return nil
}

// write stores the versions of a commit. The versions of a key must arrive in timestamp order (rule
// B4). The engine checks this when it can do so without a read, and always with the build tag
// "invariants".
func (m *Machine) write(c *command.Command, b *mvcc.Batch) *kv.Error {
	if c.Timestamp <= m.state.GC {
		invariant.Violated("a write must be above the GC threshold: %d, %d", c.Timestamp, m.state.GC)
	}
	id := c.ID
	if len(c.Versions) > 0 {
		if err := b.CheckOutcome(c.Versions[0].Key.OutcomeKey(), id, c.AsOf, c.Timestamp); err != nil {
			return kv.AsError(err)
		}
	}
	for i := range c.Versions {
		v := &c.Versions[i]
		if !m.state.Descriptor.Span.Contains(v.Key) {
			invariant.Violated("a partition must not write a key outside its span: %x", []byte(v.Key))
		}
		put := b.Write
		if v.Key.IsPlaceholder() { // nothing orders the versions of an outcome key
			put = b.PutFirst
		}
		if err := m.store(put, v.Key, v.At(c.Timestamp, id)); err != nil {
			return kv.AsError(err)
		}
		// Only the first write, at the anchor key, carries the transaction ID (rule I9).
		id = kv.TxID{}
	}
	return nil
}

// store writes a transaction's version of a key with put. For an append, it replaces the placeholder, and
// records the outcome if that is the anchor (rules W6, W7).
func (m *Machine) store(put func(kv.Key, mvcc.Version) error, k kv.Key, v mvcc.Version) error {
	if !k.IsPlaceholder() {
		return put(k, v)
	}
	if !v.ID.IsZero() {
		if err := put(k.OutcomeKey(), mvcc.Version{Timestamp: v.Timestamp, ID: v.ID, Tombstone: true}); err != nil {
			return err
		}
	}
	// A recovery from an outdated replica can keep a lock whose key has since been split off.
	k = k.At(v.Timestamp)
	if !m.state.Descriptor.Span.Contains(k) {
		return nil
	}
	return put(k, v)
}

// expire stores the tombstones that end lifetimes (rule T25).
func (m *Machine) expire(c *command.Command, b *mvcc.Batch) error {
	if c.Timestamp <= m.state.GC {
		invariant.Violated("a write must be above the GC threshold: %d, %d", c.Timestamp, m.state.GC)
	}
	for _, x := range c.Expired {
		if !m.state.Descriptor.Span.Contains(x.Key) {
			invariant.Violated("a partition must not write a key outside its span: %x", []byte(x.Key))
		}
		if err := b.Expire(x, c.Timestamp); err != nil {
			return err
		}
	}
	return nil
}

// descriptor installs a new descriptor, provided that it was derived from the current one.
func (m *Machine) descriptor(c *command.Command, res *Result) {
	if c.Generation != m.state.Descriptor.Generation || c.Descriptor.Partition != m.state.Descriptor.Partition {
		return
	}
	m.state.Descriptor = *c.Descriptor.Clone()
	m.changed = true
	res.Descriptor = c.Descriptor
}
