package wal

import (
	"cmp"
	"math"
	"slices"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// Errors that View.Entries and View.Term return for an index outside the View.
var (
	// ErrCompacted means that the entry precedes the first index and was discarded.
	ErrCompacted error = kv.Errorf(kv.NotFound, "the log entry has been compacted; the group needs a snapshot instead")
	// ErrUnavailable means that the entry follows the last index.
	ErrUnavailable error = kv.Errorf(kv.NotFound, "the log entry does not exist yet")
)

// SegmentNone is the result of View.OldestSegment for a group that needs nothing in the log.
const SegmentNone = math.MaxUint64

// View is one group's in-memory index of the log. It holds the positions of the group's live
// entries and its newest state. It reflects only the writes that its owner has passed to Stored, so
// it may lag behind the log (rule 47). A View belongs to one event loop and is not safe for
// concurrent use.
type View struct {
	group        kv.PartitionID
	state        state
	stateSegment uint64 // segment of the newest record with a state; 0 means none
	base         point  // index and term of the entry just before the first one in slots
	slots        []slot // slots[i] is the entry base.Index+1+i
	slotBytes    int64  // total Len of slots
	// pinned is the segment of the first entry above state.low if Compact has advanced past the
	// stored low-water mark, and 0 otherwise. Recovery needs the entries from that segment onward.
	pinned uint64
	tail   tail
}

type slot struct {
	pos  Position
	term kv.Term
}

// stateBytes is the size that LiveBytes assumes for the record with the newest state.
const stateBytes = recordFixedBytes + 30

// NewView returns an empty View for a group that has no records in the log. cache may be nil.
func NewView(group kv.PartitionID, cache *Cache) *View {
	return &View{group: group, tail: tail{cache: cache}}
}

// UseCache attaches the View to its owner's cache; recovered Views start without one. Passing nil
// detaches the View, which the owner must do before discarding it.
func (v *View) UseCache(c *Cache) {
	v.tail.leave(v)
	v.tail.cache = c
}

// Group returns the ID of the View's group.
func (v *View) Group() kv.PartitionID { return v.group }

// ReplicaID returns the ID of the current replica, or 0 if there is none.
func (v *View) ReplicaID() kv.ReplicaID { return v.state.replica }

// Tombstone returns the highest ID of a removed replica. Neither that ID nor a smaller one may be
// used again.
func (v *View) Tombstone() kv.ReplicaID { return v.state.tombstone }

// HardState returns the most recently stored HardState.
func (v *View) HardState() HardState { return v.state.hard }

// LowWater returns the most recently stored low-water mark.
func (v *View) LowWater() kv.LogIndex { return v.state.low.Index }

// Install returns the index and term of a snapshot whose ingestion has started (MarkInstall) but
// not finished (MarkReset), or false if there is none.
func (v *View) Install() (kv.LogIndex, kv.Term, bool) {
	return v.state.install.Index, v.state.install.Term, v.state.install.Index != 0
}

// FirstIndex returns the index after the last compacted entry. It equals LastIndex+1 if the View
// has no entries.
func (v *View) FirstIndex() kv.LogIndex { return v.base.Index + 1 }

// LastIndex returns the index of the last entry, or FirstIndex-1 if the View has no entries.
func (v *View) LastIndex() kv.LogIndex { return v.base.Index + kv.LogIndex(len(v.slots)) }

// Term returns the term of entry i, which must be in [FirstIndex-1, LastIndex]. It also returns
// ErrCompacted for FirstIndex-1 if that term is unknown after a restart (see Rebase).
func (v *View) Term(i kv.LogIndex) (kv.Term, error) {
	switch {
	case i < v.base.Index:
		return 0, ErrCompacted
	case i > v.LastIndex():
		return 0, ErrUnavailable
	case i > v.base.Index:
		return v.slots[i-v.base.Index-1].term, nil
	case v.base.Term == 0 && i != 0:
		return 0, ErrCompacted
	}
	return v.base.Term, nil
}

// LiveBytes estimates the bytes of the log that the group needs, which is the size of a checkpoint.
func (v *View) LiveBytes() int64 {
	if v.stateSegment == 0 {
		return 0
	}
	return v.slotBytes + stateBytes
}

// BytesAfter estimates the total size in the log of the entries above index.
func (v *View) BytesAfter(index kv.LogIndex) (n int64) {
	first := index - min(index, v.base.Index)
	for _, s := range v.slots[min(int(first), len(v.slots)):] {
		n += int64(s.pos.Len)
	}
	return n
}

// OldestSegment returns the oldest segment with an entry or state that the group would need after a
// restart, or SegmentNone if there is none.
func (v *View) OldestSegment() uint64 {
	oldest := uint64(SegmentNone)
	if v.stateSegment != 0 {
		oldest = v.stateSegment
	}
	if v.pinned != 0 {
		return min(oldest, v.pinned)
	}
	if len(v.slots) > 0 {
		oldest = min(oldest, v.slots[0].pos.Segment)
	}
	return oldest
}

// FirstSegment returns the segment of the first entry, or 0 if the View has no entries.
func (v *View) FirstSegment() uint64 {
	if len(v.slots) == 0 {
		return 0
	}
	return v.slots[0].pos.Segment
}

// FirstIn returns the index of the first entry in the given segment or a later one, or LastIndex+1
// if there is none.
func (v *View) FirstIn(segment uint64) kv.LogIndex {
	i, _ := slices.BinarySearchFunc(v.slots, segment, func(s slot, n uint64) int {
		return cmp.Compare(s.pos.Segment, n)
	})
	return v.FirstIndex() + kv.LogIndex(i)
}

// Stored updates the View with a completed write. pos is the result of Log.Write for a. Calls must
// be made in the order of the writes.
func (v *View) Stored(a *Append, pos []Position) {
	invariant.Check(a.Group == v.group, "the view of group %d received a write of group %d", v.group, a.Group)
	invariant.Check(len(pos) == len(a.Entries)+1,
		"a write of %d entries has %d positions, expected one per entry plus one", len(a.Entries), len(pos))
	st := v.state
	changed := st.apply(a)
	first := kv.LogIndex(0)
	if len(a.Entries) > 0 {
		first = a.Entries[0].Index
	}
	v.begin(a.Mark.Kind, &st, first)
	for i := range a.Entries {
		v.push(pos[i], a.Entries[i].Term)
		v.tail.push(v, &a.Entries[i])
	}
	if changed {
		v.setState(st, pos[len(a.Entries)].Segment)
	}
}

// begin truncates the View so that a record's entries can be appended. st is the group's state
// after the record, and first is the index of the record's first entry, or 0 if it has none.
func (v *View) begin(k MarkKind, st *state, first kv.LogIndex) {
	if restarts(k, st) {
		v.truncate(0)
		v.base = st.low
		v.pinned = 0
	}
	if first == 0 {
		return
	}
	if first > v.LastIndex()+1 || first <= v.base.Index {
		// Either recovery starts in the middle of a log whose older segments were released, or the
		// record restarts the log below its own low-water mark.
		v.truncate(0)
		v.base = point{Index: first - 1}
		return
	}
	v.truncate(int(first - v.base.Index - 1))
}

// truncate keeps the first n entries.
func (v *View) truncate(n int) {
	for _, s := range v.slots[n:] {
		v.slotBytes -= int64(s.pos.Len)
	}
	v.tail.truncate(len(v.slots) - n)
	v.slots = v.slots[:n]
}

func (v *View) push(p Position, t kv.Term) {
	v.slots = append(v.slots, slot{p, t})
	v.slotBytes += int64(p.Len)
}

func (v *View) setState(st state, segment uint64) {
	v.state = st
	v.stateSegment = segment
	if st == (state{}) { // an empty state means that MarkForget has removed the group
		v.stateSegment = 0
	}
	// The stored low-water mark has caught up with Compact, so recovery no longer needs the entries
	// that were discarded from memory.
	if st.low.Index >= v.base.Index {
		v.pinned = 0
		v.rebase(st.low)
	}
}

// Compact discards the entries at or below index to and retains the term of entry to. The caller
// must also persist the index with Append.LowWater. Until then, OldestSegment does not advance.
func (v *View) Compact(to kv.LogIndex) {
	invariant.Check(to <= v.LastIndex(), "group %d: cannot compact to index %d, the last index is %d",
		v.group, to, v.LastIndex())
	if to <= v.base.Index {
		return
	}
	if v.pinned == 0 {
		v.pinned = v.slots[0].pos.Segment
	}
	v.rebase(point{Index: to})
}

// Rebase discards the entries at or below index and sets the term of that index. The caller passes
// the engine's applied index and term. Rebase returns Corruption if they contradict the log.
func (v *View) Rebase(index kv.LogIndex, term kv.Term) error {
	if index < v.base.Index || index > v.LastIndex() {
		return kv.Errorf(kv.Corruption,
			"group %d: synced log records are missing: the applied index is %d, but the log starts after %d and ends at %d",
			v.group, index, v.base.Index, v.LastIndex())
	}
	if have, err := v.Term(index); err == nil && have != term {
		return kv.Errorf(kv.Corruption, "group %d: entry %d has term %d in the log but was applied with term %d",
			v.group, index, have, term)
	}
	v.Compact(index)
	v.base.Term = term
	return nil
}

// rebase discards the entries at or below p.Index, so that the View starts after p. It takes the
// term from the log if that entry is present.
func (v *View) rebase(p point) {
	if p.Index <= v.base.Index {
		if p.Index == v.base.Index && v.base.Term == 0 {
			v.base.Term = p.Term
		}
		return
	}
	n := int(min(p.Index-v.base.Index, kv.LogIndex(len(v.slots))))
	if p.Index <= v.LastIndex() {
		p.Term = v.slots[n-1].term
	}
	for _, s := range v.slots[:n] {
		v.slotBytes -= int64(s.pos.Len)
	}
	v.base = p
	v.slots = v.slots[n:]
	v.tail.keep(len(v.slots))
	v.shrink()
}

// shrink frees the unused capacity of slots, so that idle groups use little memory.
func (v *View) shrink() {
	const keep = 16
	if len(v.slots) == 0 {
		v.slots = nil
	} else if cap(v.slots) > keep && len(v.slots) <= cap(v.slots)/4 {
		v.slots = append(make([]slot, 0, 2*len(v.slots)), v.slots...)
	}
}

// Entries returns the entries in [lo, hi), limited to maxBytes, but always at least one. It fetches
// uncached entries with read, which is usually Log.Read.
func (v *View) Entries(lo, hi kv.LogIndex, maxBytes uint64, read func(Position, *Entry) error) ([]Entry, error) {
	if lo <= v.base.Index {
		return nil, ErrCompacted
	}
	if hi > v.LastIndex()+1 {
		return nil, ErrUnavailable
	}
	if lo >= hi {
		return nil, nil
	}
	slots := v.slots[lo-v.base.Index-1 : hi-v.base.Index-1]
	n, total := 0, uint64(0)
	for n < len(slots) {
		total += uint64(slots[n].pos.Len)
		if n > 0 && total > maxBytes {
			break
		}
		n++
	}
	es := make([]Entry, n)
	cachedFrom := v.LastIndex() + 1 - kv.LogIndex(len(v.tail.entries))
	for i := range es {
		index := lo + kv.LogIndex(i)
		if index >= cachedFrom {
			copy(es[i:], v.tail.entries[index-cachedFrom:])
			break
		}
		if err := v.fetch(index, slots[i], &es[i], read); err != nil {
			return nil, err
		}
	}
	return es, nil
}

func (v *View) fetch(index kv.LogIndex, s slot, e *Entry, read func(Position, *Entry) error) error {
	if err := read(s.pos, e); err != nil {
		return err
	}
	if e.Index != index || e.Term != s.term {
		return kv.Errorf(kv.Corruption,
			"group %d: segment %d has entry (%d, term %d) at offset %d, expected (%d, term %d)",
			v.group, s.pos.Segment, e.Index, e.Term, s.pos.Offset, index, s.term)
	}
	return nil
}

// Checkpoint returns a write that contains everything the group needs, so that its older records
// can be released. It is used for idle groups that prevent log truncation (rule 51). The group must
// have no other write in flight between this call and Stored; Log.Write rejects a stale checkpoint.
func (v *View) Checkpoint(read func(Position, *Entry) error) (*Append, error) {
	if v.state.replica == 0 {
		return &Append{Group: v.group, Mark: Mark{Kind: MarkTombstone, Replica: v.state.tombstone}}, nil
	}
	es, err := v.Entries(v.FirstIndex(), v.LastIndex()+1, math.MaxUint64, read)
	if err != nil {
		return nil, err
	}
	hard := v.state.hard
	return &Append{
		Group:     v.group,
		Mark:      Mark{Kind: MarkCheckpoint, Replica: v.state.replica, Index: v.base.Index, Term: v.base.Term},
		HardState: &hard, Entries: es,
	}, nil
}
