package wal

import (
	"github.com/kvd-db/kvd/kv"
)

// tracker is the log writer's state for one group. It holds enough to reject writes that would be
// inconsistent on recovery.
type tracker struct {
	sequence uint64 // sequence number of the last record; 0 means none
	state    state
	last     point // last entry, or the position before the first entry if there is none
	// stateSegment is the segment with the newest record that contains the state. It must not be
	// released.
	stateSegment uint64
	// damaged is set if recovery found records missing. The replica must be replaced, so only
	// MarkCreate and MarkTombstone are accepted (rule 56).
	damaged bool
}

// apply updates the tracker for a, which must have passed check. It reports whether the record must
// contain the state.
func (t *tracker) apply(a *Append) bool {
	t.sequence++
	changed := t.state.apply(a)
	if restarts(a.Mark.Kind, &t.state) {
		t.last = t.restartPoint(a)
		t.damaged = false
	}
	if n := len(a.Entries); n > 0 {
		t.last = point{a.Entries[n-1].Index, a.Entries[n-1].Term}
	}
	return changed
}

// restartPoint returns the position after which a's mark restarts the log. It can differ from
// state.low, which a LowWater in the same write may have advanced.
func (t *tracker) restartPoint(a *Append) point {
	switch a.Mark.Kind {
	case MarkCreate, MarkReset, MarkCheckpoint:
		return point{a.Mark.Index, a.Mark.Term}
	}
	return point{}
}

// check rejects a write that is inconsistent with the group's log.
func (t *tracker) check(a *Append) error {
	if a.Group == 0 {
		return kv.Errorf(kv.Invalid, "log write has no group ID")
	}
	if t.damaged && a.Mark.Kind != MarkCreate && (a.Mark.Kind != MarkTombstone || a.Mark.Replica < t.state.replica) {
		return kv.Errorf(kv.Corruption,
			"group %d: replica %d has lost log records and accepts no more writes; write its tombstone and create a replica with a new ID",
			a.Group, t.state.replica)
	}
	if err := t.checkMark(a); err != nil {
		return err
	}
	st := t.state
	st.apply(&Append{Group: a.Group, Mark: a.Mark})
	if st.replica == 0 && (a.HardState != nil || len(a.Entries) > 0 || a.LowWater > 0) {
		return kv.Errorf(kv.Invalid, "group %d has no current replica in the log; write a MarkCreate first", a.Group)
	}
	last := t.last
	if restarts(a.Mark.Kind, &st) {
		last = t.restartPoint(a)
	}
	if err := checkHardState(a, &st); err != nil {
		return err
	}
	return checkEntries(a, &st, last)
}

func (t *tracker) checkMark(a *Append) error {
	m := &a.Mark
	switch m.Kind {
	case MarkNone:
	case MarkCreate:
		if gone := max(t.state.replica, t.state.tombstone); m.Replica <= gone {
			return kv.Errorf(kv.Invalid, "group %d: replica ID %d cannot be reused; IDs up to %d are taken",
				a.Group, m.Replica, gone)
		}
	case MarkInstall, MarkReset:
		if t.state.replica == 0 || m.Index == 0 {
			return kv.Errorf(kv.Invalid,
				"group %d: a %v mark at index %d requires a current replica (have %d) and a nonzero index",
				a.Group, m.Kind, m.Index, t.state.replica)
		}
		if m.Kind == MarkInstall && len(a.Entries) > 0 {
			return kv.Errorf(kv.Invalid,
				"group %d: a write with an install mark cannot have entries; append them after the reset mark", a.Group)
		}
	case MarkTombstone:
		if m.Replica == 0 {
			return kv.Errorf(kv.Invalid, "group %d: a tombstone requires a replica ID", a.Group)
		}
	case MarkCheckpoint:
		return t.checkCheckpoint(a)
	case MarkForget:
		if t.sequence == 0 || t.state.replica != 0 {
			return kv.Errorf(kv.Invalid,
				"group %d: only an existing group without a current replica can be forgotten (current replica %d)",
				a.Group, t.state.replica)
		}
	default:
		return kv.Errorf(kv.Invalid, "group %d: log record has the unknown marker type %d", a.Group, m.Kind)
	}
	return nil
}

// checkCheckpoint rejects a checkpoint that does not match the log. Such a checkpoint was built
// from a View that had not processed all writes, and it would undo the newer ones.
func (t *tracker) checkCheckpoint(a *Append) error {
	end := point{a.Mark.Index, a.Mark.Term}
	if n := len(a.Entries); n > 0 {
		end = point{a.Entries[n-1].Index, a.Entries[n-1].Term}
	}
	same := a.HardState != nil && *a.HardState == t.state.hard && a.Mark.Replica == t.state.replica &&
		t.state.replica != 0
	if !same || end.Index != t.last.Index || (end.Term != t.last.Term && end.Term != 0 && t.last.Term != 0) ||
		a.Mark.Index < t.state.low.Index {
		return kv.Errorf(kv.Invalid,
			"group %d: the checkpoint (replica %d, entries %d to %d) does not match the log (replica %d, low-water mark %d, last index %d) because another write was in flight",
			a.Group, a.Mark.Replica, a.Mark.Index, end.Index, t.state.replica, t.state.low.Index, t.last.Index)
	}
	return nil
}

func checkHardState(a *Append, st *state) error {
	h := a.HardState
	if h == nil {
		return nil
	}
	if h.Term < st.hard.Term {
		return kv.Errorf(kv.Invalid, "group %d: the term must not decrease from %d to %d",
			a.Group, st.hard.Term, h.Term)
	}
	if h.Term == st.hard.Term && st.hard.Vote != 0 && h.Vote != st.hard.Vote {
		return kv.Errorf(kv.Invalid, "group %d: the vote in term %d must not change from %d to %d",
			a.Group, h.Term, st.hard.Vote, h.Vote)
	}
	return nil
}

func checkEntries(a *Append, st *state, last point) error {
	if n := len(a.Entries); n > 0 {
		first := a.Entries[0].Index
		if first > last.Index+1 || first <= st.low.Index {
			return kv.Errorf(kv.Invalid,
				"group %d: entries starting at index %d are not contiguous with the log, whose live entries are %d to %d",
				a.Group, first, st.low.Index+1, last.Index)
		}
		for i := range a.Entries {
			if a.Entries[i].Index != first+kv.LogIndex(i) {
				return kv.Errorf(kv.Invalid, "group %d: entries are not consecutive: entry %d follows entry %d",
					a.Group, a.Entries[i].Index, first+kv.LogIndex(i)-1)
			}
		}
		last.Index = a.Entries[n-1].Index
	}
	if a.LowWater > last.Index {
		return kv.Errorf(kv.Invalid, "group %d: low-water mark %d is above the last entry %d",
			a.Group, a.LowWater, last.Index)
	}
	return nil
}
