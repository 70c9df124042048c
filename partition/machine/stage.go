package machine

import (
	"bytes"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

// stage writes a transaction's part as locks that carry the commit timestamp. At the anchor it also
// writes the STAGING record (rule P2).
func (m *Machine) stage(c *command.Command, b *mvcc.Batch) error {
	if c.Timestamp <= m.state.GC {
		invariant.Violated("a staged write must be above the GC threshold: %d, %d", c.Timestamp, m.state.GC)
	}
	if err := m.lock(c, b); err != nil || len(c.Participants) == 0 {
		return err
	}
	return b.PutRecord(&mvcc.Record{
		Attempt:      c.Attempt,
		State:        mvcc.RecordStaging,
		Timestamp:    c.Timestamp,
		Participants: c.Participants,
	})
}

// decide ends a parallel commit at its anchor (rules P6, P8). On commit, the anchor's locks become
// versions, the version at the anchor key carries the transaction ID (rule I9), and the record is
// marked as committed. On abort, the locks and the record are deleted.
func (m *Machine) decide(c *command.Command, b *mvcc.Batch, res *Result) error {
	if c.Timestamp != 0 && c.Timestamp <= m.state.GC {
		invariant.Violated("a write must be above the GC threshold: %d, %d", c.Timestamp, m.state.GC)
	}
	err := takeLocks(c, b, func(k *mvcc.Lock) error {
		id := kv.TxID{}
		if bytes.Equal(k.Key, c.Anchor) {
			id = c.ID
		}
		// Unlike a participant's part, the anchor's own is never locked a second time (rule C1).
		return m.store(b.PutFirst, k.Key, k.Version(c.Timestamp, id))
	})
	if err != nil {
		return err
	}
	if c.Timestamp == 0 {
		return b.DeleteRecord(c.Anchor, c.ID)
	}
	if err := b.CheckOutcome(c.Anchor.OutcomeKey(), c.ID, c.AsOf, c.Timestamp); err != nil {
		return err
	}
	res.Writes++
	return b.ReplaceRecord(&mvcc.Record{
		Attempt:      c.Attempt,
		State:        mvcc.RecordCommitted,
		Timestamp:    c.Timestamp,
		Participants: c.Participants,
	})
}

// checkStaged asserts that a staged lock commits at the timestamp at which it was staged.
func checkStaged(k *mvcc.Lock, c kv.Timestamp) {
	if k.Staged != 0 && k.Staged != c {
		invariant.Violated("a staged lock must commit at its staged timestamp: %d, %d", k.Staged, c)
	}
}
