// Package machine is the state machine of a partition below its log: it applies committed entries to a batch of the
// engine, in the same way on all replicas.
package machine

import (
	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// Machine is the applied state of one replica below the log. Given the same entries, all
// replicas of a partition reach the same state. It belongs to whoever applies entries; it
// holds no data, which goes into the batches.
type Machine struct {
	state mvcc.ReplicaState
	// changed says that more than Applied differs from what was last put into a batch.
	changed   bool
	revisions revisions
}

// Result is what one entry did that others need to know of.
type Result struct {
	Index      kv.LogIndex
	Writes     int            // write commands
	GC         kv.Timestamp   // GC threshold after the entry
	Horizon    kv.Timestamp   // outcome horizon after the entry
	Descriptor *kv.Descriptor // the new one; nil if it did not change
	Digests    []uint64       // ids of the digest markers: the state to be digested is that at Index
}

// New begins with an applied state.
func New(st *mvcc.ReplicaState) *Machine { return &Machine{state: *st} }

// State is the applied state. It must not be changed.
func (m *Machine) State() *mvcc.ReplicaState { return &m.state }

// Apply applies all commands of an entry to the batch, and an entry without data (a leader's
// first one) as well. index must be the one after the last applied. An error is Corruption
// or comes from the engine: the replica stops, and the batch is thrown away.
func (m *Machine) Apply(index kv.LogIndex, term kv.Term, data []byte, b *mvcc.Batch) (Result, error) {
	if index != m.state.Applied+1 {
		invariant.Violated("entries are applied one by one: %d came after %d", index, m.state.Applied)
	}
	res := Result{Index: index}
	if len(data) > 0 {
		if err := command.Each(data, func(c *command.Command) *kv.Error { return m.command(c, b, &res) }); err != nil {
			return Result{}, err
		}
	}
	m.state.Applied, m.state.AppliedTerm = index, term
	res.GC, res.Horizon = m.state.GC, m.state.Horizon
	return res, nil
}

// SetConfState notes Raft's configuration as of the last applied entry, which the next Finish writes.
func (m *Machine) SetConfState(conf []byte) {
	m.state.ConfState = conf
	m.changed = true
}

// SetDescriptor replaces the descriptor as part of a configuration change that is the last
// applied entry; the next Finish writes it.
func (m *Machine) SetDescriptor(d *kv.Descriptor) {
	m.state.Descriptor = *d.Clone()
	m.changed = true
}

// SetCounters notes how much the replica holds, as last measured, which the next Finish writes.
// It is the one part of the state that each replica finds out for itself.
func (m *Machine) SetCounters(c mvcc.Counters) {
	if m.state.Counters != c {
		m.state.Counters = c
		m.changed = true
	}
}

// Finish puts how far the replica has applied into the batch: once, after the last Apply.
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
	switch c.Kind {
	case command.KindWrite:
		res.Writes++
		return m.write(c, b)
	case command.KindHorizon:
		if c.Timestamp > m.state.Horizon {
			m.state.Horizon = c.Timestamp
			m.changed = true
		}
	case command.KindGC:
		// Outcomes are versions: those above the outcome horizon must stay (rule I9), so the GC threshold never passes it.
		if g := min(c.Timestamp, m.state.Horizon); g > m.state.GC {
			m.state.GC = g
			m.changed = true
		}
	case command.KindSeal:
		m.state.Sealed, m.changed = true, true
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

// transaction applies the commands of two-phase and of parallel commit.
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
		return b.PutRecord(&mvcc.Record{Attempt: c.Attempt, State: mvcc.RecordCommitted, Timestamp: c.Timestamp, Participants: c.Participants})
	case command.KindResolve:
		return m.resolve(c, b)
	case command.KindForget:
		return b.DeleteRecord(c.Anchor, c.ID)
	}
	return nil
}

func (m *Machine) lock(c *command.Command, b *mvcc.Batch) error {
	for i := range c.Locks {
		if !m.state.Descriptor.Span.Contains(c.Locks[i].Key) {
			invariant.Violated("a partition locks its own keys only: %x", []byte(c.Locks[i].Key))
		}
		if err := b.PutLock(&c.Locks[i]); err != nil {
			return err
		}
	}
	return nil
}

// resolve makes versions of the locks of a committed transaction, and drops those of an aborted
// one. It touches no lock of another (rule F5).
func (m *Machine) resolve(c *command.Command, b *mvcc.Batch) error {
	if c.Timestamp != 0 && c.Timestamp <= m.state.GC {
		invariant.Violated("nothing is written at or below G: %d, %d", c.Timestamp, m.state.GC)
	}
	put := b.PutResolved
	if c.First {
		put = b.PutFirst
	}
	return takeLocks(c, b, func(k *mvcc.Lock) error {
		return put(k.Key, c.Timestamp, kv.TxID{}, k.Value, k.Write == kv.WriteDelete)
	})
}

// takeLocks takes the locks away that a command names and that are still its transaction's. Of the exclusive
// ones of a committed one it has the version made.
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

// write makes the versions of a commit. Those of a key come in timestamp order (rule B4): the
// engine checks it where that costs no read, or always with the build tag "invariants".
func (m *Machine) write(c *command.Command, b *mvcc.Batch) *kv.Error {
	if c.Timestamp <= m.state.GC {
		invariant.Violated("nothing is written at or below G: %d, %d", c.Timestamp, m.state.GC)
	}
	id := c.ID
	if len(c.Versions) > 0 {
		if err := b.CheckOutcome(c.Versions[0].Key, id, c.AsOf, c.Timestamp); err != nil {
			return kv.AsError(err)
		}
	}
	for i := range c.Versions {
		v := &c.Versions[i]
		if !m.state.Descriptor.Span.Contains(v.Key) {
			invariant.Violated("a partition writes its own keys only: %x", []byte(v.Key))
		}
		var err error
		if v.Tombstone {
			err = b.Delete(v.Key, c.Timestamp, id)
		} else {
			err = b.Put(v.Key, c.Timestamp, id, v.Value)
		}
		if err != nil {
			return kv.AsError(err)
		}
		id = kv.TxID{} // the first write of the commit is the anchor, which alone carries the id (rule I9)
	}
	return nil
}

// descriptor takes a new descriptor if it was made from the current one.
func (m *Machine) descriptor(c *command.Command, res *Result) {
	if c.Generation != m.state.Descriptor.Generation || c.Descriptor.Partition != m.state.Descriptor.Partition {
		return
	}
	m.state.Descriptor = *c.Descriptor.Clone()
	m.changed = true
	res.Descriptor = c.Descriptor
}
