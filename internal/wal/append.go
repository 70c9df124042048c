package wal

import "github.com/kvd-db/kvd/kv"

// HardState is the Raft state that a replica must persist: its term, its vote in that term and its
// commit index.
type HardState struct {
	Term   kv.Term
	Vote   kv.ReplicaID
	Commit kv.LogIndex
}

// Entry is one Raft log entry. The log does not interpret Data.
type Entry struct {
	Index kv.LogIndex
	Term  kv.Term
	Type  uint8 // Raft entry type; opaque to this package
	Data  []byte
}

// MarkKind says which event in the life of a replica a Mark records, such as its creation.
type MarkKind uint8

// The mark kinds are stored on disk.
const (
	MarkNone MarkKind = 0
	// MarkCreate creates Replica, with an empty log that starts after (Index, Term) and a zero
	// HardState. Replica must be greater than every replica ID that the group has had in this log.
	// An existing replica is tombstoned.
	MarkCreate MarkKind = 1
	// MarkInstall records that a snapshot at (Index, Term) is about to be ingested (step 1 of rule
	// 50). All entries are kept. The next MarkReset or appended entry clears it.
	MarkInstall MarkKind = 2
	// MarkReset discards all entries and restarts the log after (Index, Term), once a snapshot has
	// been ingested (step 3 of rule 50).
	MarkReset MarkKind = 3
	// MarkTombstone permanently removes Replica, so that neither its ID nor a smaller one can be
	// used again. If Replica is the current replica, its log, HardState and marks are deleted.
	MarkTombstone MarkKind = 4
	// MarkCheckpoint rewrites the group's complete live state: Replica, the (Index, Term) before
	// the first entry, the HardState and all live entries. It supersedes all earlier records, so
	// that old segments can be released. View.Checkpoint creates such a write.
	MarkCheckpoint MarkKind = 5
	// MarkForget removes a group that has no current replica from the log, including its tombstone.
	// It is used for partitions that no longer exist.
	MarkForget MarkKind = 6
)

var markNames = [...]string{"none", "create", "install", "reset", "tombstone", "checkpoint", "forget"}

func (k MarkKind) String() string {
	if int(k) < len(markNames) {
		return markNames[k]
	}
	return "unknown"
}

// Mark is a lifecycle event in a group's log, such as the creation of a replica. Only the fields
// that apply to its Kind are used. The zero value means no event.
type Mark struct {
	Kind    MarkKind
	Replica kv.ReplicaID // for MarkCreate, MarkTombstone and MarkCheckpoint
	Index   kv.LogIndex  // for MarkCreate, MarkInstall, MarkReset and MarkCheckpoint
	Term    kv.Term      // term of the entry at Index
}

// Append is one write for one group. Its fields take effect in the order in which they are
// declared. Entries replace any existing entries from their first index onward (rule 47).
type Append struct {
	Group     kv.PartitionID
	Mark      Mark
	HardState *HardState // nil means unchanged
	Entries   []Entry    // the View's cache retains Data, so it must not be modified
	// LowWater is the new low-water mark: the group no longer needs entries at or below this index.
	// Zero means unchanged.
	LowWater kv.LogIndex
	// LowWaterTerm is the term of the entry at LowWater, or 0 if unknown. If it is 0, that term may
	// be unknown after a restart until View.Rebase is called.
	LowWaterTerm kv.Term
}

// Position is the location of an entry or record in the log.
type Position struct {
	Segment uint64
	Offset  uint32 // byte offset in the segment file
	Len     uint32 // bytes
}

// point is a position in a Raft log.
type point struct {
	Index kv.LogIndex
	Term  kv.Term // 0 means unknown
}

// state is a group's durable state, apart from its sequence number and entries. A record that
// changes any field contains all of them, so only the newest such record must be retained.
type state struct {
	replica   kv.ReplicaID // current replica; 0 means none
	tombstone kv.ReplicaID // this replica ID and all smaller IDs are permanently removed
	low       point        // low-water mark; entries at or below it are not needed
	install   point        // snapshot being ingested; none if Index is 0
	hard      HardState
}

// apply updates the group's state for the write a, and reports whether a's log record must include
// the new state. The log writer and View both use it, so that they agree on the effect of an
// Append. a must have passed tracker.check.
func (s *state) apply(a *Append) bool {
	before := *s
	m := &a.Mark
	switch m.Kind {
	case MarkCreate:
		*s = state{replica: m.Replica, tombstone: max(s.tombstone, s.replica), low: point{m.Index, m.Term}}
	case MarkInstall:
		s.install = point{m.Index, m.Term}
	case MarkReset:
		s.low = point{m.Index, m.Term}
		s.install = point{}
	case MarkTombstone:
		s.setTombstone(m.Replica)
	case MarkCheckpoint:
		s.low = point{m.Index, m.Term}
	case MarkForget:
		*s = state{}
	}
	if a.HardState != nil {
		s.hard = *a.HardState
	}
	// A checkpoint only copies old entries, so it must not end an installation that is in progress.
	if len(a.Entries) > 0 && m.Kind != MarkCheckpoint {
		s.install = point{}
	}
	if a.LowWater > s.low.Index {
		s.low = point{a.LowWater, a.LowWaterTerm}
	}
	return m.Kind != MarkNone || *s != before
}

func (s *state) setTombstone(id kv.ReplicaID) {
	if id >= s.replica {
		*s = state{tombstone: max(s.tombstone, id)}
		return
	}
	s.tombstone = max(s.tombstone, id)
}

// restarts reports whether a record with mark kind k and resulting state s supersedes all of the
// group's earlier records.
func restarts(k MarkKind, s *state) bool {
	switch k {
	case MarkCreate, MarkReset, MarkCheckpoint, MarkForget:
		return true
	case MarkTombstone:
		return s.replica == 0
	}
	return false
}
