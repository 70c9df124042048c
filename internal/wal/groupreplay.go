package wal

import (
	"math"

	"github.com/kvd-db/kvd/kv"
)

// groupReplay is the recovery state of one group. Missing records are harmless if they were
// superseded: a state by a later state, and entries by later entries or a higher low-water mark.
// After a gap, only the data written after the gap is trusted.
type groupReplay struct {
	view     *View
	sequence uint64 // sequence number of the last record known to have been written
	// stateKnown is set if a record with the group's complete state was read after its last missing
	// record.
	stateKnown bool
	// trustedFrom is the lowest index from which the entries are complete; 0 means all entries and
	// neverTrusted means none. Lower entries may be missing if they are at or below the low-water
	// mark.
	trustedFrom kv.LogIndex
	// seen is the number of losses that recovery had found (loss.count) when it read the group's
	// last record. Later losses may have affected the group.
	seen     int
	damage   int         // index in replay.damage of the cause of the last gap, or -1
	lastGood kv.LogIndex // last Raft log index before the group's missing records
	flagged  bool        // a directory frame flags the group as damaged
	// replica and tombstone come from the last directory. They identify the replica if its records
	// are lost.
	replica, tombstone kv.ReplicaID
}

const neverTrusted = kv.LogIndex(math.MaxUint64)

// lose records that one of the group's records is missing or corrupt at this point.
func (c *groupReplay) lose(damage int) {
	c.stateKnown = false
	c.trustedFrom = neverTrusted
	c.damage = damage
	c.lastGood = c.view.LastIndex()
}

// apply replays a record whose head is valid, and reports whether all its entries were valid too.
func (c *groupReplay) apply(m *image, off uint32, r *record, verify bool) bool {
	if restarts(r.mark, &r.state) {
		c.stateKnown = true
		c.trustedFrom = 0
		c.damage = -1
		c.flagged = false
	}
	first := true
	ok := m.entrySlots(off, r, verify, func(e *Entry, p Position) {
		if first {
			c.begin(r, e.Index)
			first = false
		}
		c.view.push(p, e.Term)
	})
	if first {
		c.view.begin(r.mark, &r.state, 0)
	}
	if r.hasState {
		c.stateKnown = true
		c.view.setState(r.state, m.segment)
		if low := r.state.low; c.damage >= 0 && low.Index < c.trustedFrom && c.view.base.Index == low.Index {
			c.view.base.Term = low.Term // a lost record may have replaced the entry that supplied the term
		}
	}
	return ok
}

// begin prepares for a record whose entries start at first. An append replaces all entries from its
// first index on (rule 47), so whatever a lost record wrote there no longer matters, and the log is
// complete from first. After a hole, it is complete only from first, even if no record was lost:
// the entries before the hole may have been in a released segment.
func (c *groupReplay) begin(r *record, first kv.LogIndex) {
	hole := !restarts(r.mark, &r.state) && first > c.view.LastIndex()+1
	if hole || first < c.trustedFrom {
		c.trustedFrom = first
	}
	c.view.begin(r.mark, &r.state, first)
}

// healthy reports whether all records that the group needs were recovered.
//
// For example, a group loses the record with entries 5 to 7, and then appends from 8 on. It is
// healthy again once a later state has a low-water mark of at least 7. If it has neither appended
// nor restarted its log since the loss, no state suffices, because the lost record may have held
// its last entries.
func (c *groupReplay) healthy() bool {
	return c.stateKnown &&
		(c.trustedFrom == 0 || c.trustedFrom != neverTrusted && c.trustedFrom <= c.view.state.low.Index+1)
}

// tracker returns the initial state of the log writer for this group.
func (c *groupReplay) tracker() *tracker {
	t := &tracker{sequence: c.sequence, state: c.view.state, stateSegment: c.view.stateSegment, damaged: !c.healthy()}
	t.last.Index = c.view.LastIndex()
	if term, err := c.view.Term(t.last.Index); err == nil {
		t.last.Term = term
	}
	return t
}
