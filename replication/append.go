package replication

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/fairqueue"
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// Append is one log write of one group (storage rules 43 to 48). The node writes all appends of an
// event-loop iteration in order, as one batch, and reports their completion to Set.Stored in the
// same order.
type Append struct {
	Log  wal.Append
	Sync bool // the write must be durable before Stored is called

	group     *Group
	responses Responses
	install   *raftpb.Snapshot // set if this write begins a snapshot installation (rule 50, step 1)
	finish    bool             // set if this write completes a snapshot installation (step 3)
}

// MarkAppend returns a write of a marker record that belongs to no running group. Such a record
// notes the creation of a replica or its tombstone.
func MarkAppend(p kv.PartitionID, m wal.Mark, h *wal.HardState) *Append {
	return &Append{Sync: true, Log: wal.Append{Group: p, Mark: m, HardState: h}}
}

// IsMark reports whether the write was created by MarkAppend.
func (a *Append) IsMark() bool { return a.group == nil }

// Partition returns the partition that the write belongs to.
func (a *Append) Partition() kv.PartitionID { return a.Log.Group }

// Order tells a fairqueue.Line how to order the write, given whether it is worth staging (rule
// S15). The creation of a replica overtakes nothing, because after a split the parent's commit
// index must reach the log first (rule X6).
func (a *Append) Order(large bool) (fairqueue.Kind, kv.PartitionID) {
	switch {
	case a.Log.Mark.Kind == wal.MarkCreate:
		return fairqueue.Ordered, a.Partition()
	case large:
		return fairqueue.Large, a.Partition()
	}
	return fairqueue.Small, a.Partition()
}

// logStore is the log of one group. It implements raft.Storage over the completed writes and tracks
// the writes that are in flight.
//
// Invariant: view contains only completed writes (rule 47).
type logStore struct {
	group *Group
	view  *wal.View
	hard  wal.HardState // last hard state submitted to the log
	known wal.HardState // last hard state reported by Raft
	low   wal.Entry     // position up to which the log was compacted, to persist with the next write
	queue []*Append     // in-flight writes, oldest first
	large largeEntries

	lastConfChange kv.LogIndex // no entry above this index is a configuration change
	damage         error       // error from reading an entry; rawNode then stops the group

	snapshot *raftpb.Snapshot  // snapshot being installed (rule 50)
	waiting  []*raftpb.Message // writes queued behind the snapshot
	finish   *raftpb.Message   // the MsgStorageAppend that carried the snapshot
}

func newLogStore(g *Group, o OpenGroup) *logStore {
	return &logStore{group: g, view: o.View, hard: o.HardState, known: o.HardState, lastConfChange: o.View.LastIndex()}
}

// append handles one MsgStorageAppend from Raft.
func (l *logStore) append(m *raftpb.Message) {
	// Later writes wait until the snapshot is installed.
	if l.snapshot != nil {
		l.waiting = append(l.waiting, m)
		return
	}
	if s := m.GetSnapshot(); !raft.IsEmptySnap(s) {
		l.beginInstall(m, s)
		return
	}
	l.write(m)
}

func (l *logStore) write(m *raftpb.Message) {
	a := &Append{group: l.group, responses: m.GetResponses(), Log: wal.Append{Group: l.group.id}}
	l.setHardState(a, m)
	l.fill(a, m.GetEntries())
	a.Sync = a.Sync || len(a.Log.Entries) > 0
	// The queue must be empty, because a response may acknowledge entries of an earlier write.
	if !a.Sync && a.Log.HardState == nil && len(l.queue) == 0 {
		l.deliverResponses(a) // nothing to write and no earlier write to wait for
		return
	}
	l.push(a)
}

// fill copies Raft entries into the write a.
func (l *logStore) fill(a *Append, entries []*raftpb.Entry) {
	for _, e := range entries {
		a.Log.Entries = append(a.Log.Entries, wal.Entry{
			Index: kv.LogIndex(e.GetIndex()),
			Term:  kv.Term(e.GetTerm()),
			Type:  uint8(e.GetType()),
			Data:  e.GetData(),
		})
		if e.GetType() != raftpb.EntryNormal {
			l.lastConfChange = kv.LogIndex(e.GetIndex())
		}
	}
}

// setHardState adds the hard state to the write if the term or vote changed. A change of the commit
// index alone does not justify a write; it is included with the next entries, however long ago Raft
// reported it (rule 45). As a result, a replica that holds an entry appended under a new
// configuration knows after a restart that the configuration is in effect. The removal of a voter
// relies on this (L77).
func (l *logStore) setHardState(a *Append, m *raftpb.Message) {
	if m.Term != nil && m.GetType() == raftpb.MsgStorageAppend {
		l.known = wal.HardState{
			Term:   kv.Term(m.GetTerm()),
			Vote:   kv.ReplicaID(m.GetVote()),
			Commit: kv.LogIndex(m.GetCommit()),
		}
	}
	h := l.known
	voted := h.Term != l.hard.Term || h.Vote != l.hard.Vote
	// A term or vote is always synced. A replica that forgot it in a crash could vote twice in one
	// term.
	if voted || h != l.hard && (len(m.GetEntries()) > 0 || !raft.IsEmptySnap(m.GetSnapshot())) {
		l.hard = h
		a.Log.HardState = &h
		a.Sync = a.Sync || voted
	}
}

func (l *logStore) push(a *Append) {
	if l.low.Index != 0 {
		a.Log.LowWater = l.low.Index
		a.Log.LowWaterTerm = l.low.Term
		l.low = wal.Entry{}
	}
	l.queue = append(l.queue, a)
	l.group.set.noteLargeWrite(a, false)
	l.group.set.env.Append(a)
}

// stored handles the completion of the oldest in-flight write.
func (l *logStore) stored(a *Append, pos []wal.Position) {
	invariant.Check(len(l.queue) > 0 && l.queue[0] == a, "log writes of partition %d complete in order", l.group.id)
	l.queue = l.queue[1:]
	l.view.Stored(&a.Log, pos)
	l.keepLarge(&a.Log, pos)
	// Raft's responses are held back until step 3 is durable (see Installed), because they tell the
	// leader that this replica has the snapshot.
	if a.install != nil {
		l.group.set.env.Install(l.group, a.install)
		return
	}
	if a.finish {
		l.resumeWrites()
	}
	l.deliverResponses(a)
}

// deliverResponses delivers the responses of a completed write in the order that Raft chose, which
// puts the responses to this replica first.
func (l *logStore) deliverResponses(a *Append) {
	g := l.group
	for _, m := range a.responses {
		if m.GetTo() == uint64(g.replica) {
			_ = g.rn.Step(m)
			continue
		}
		g.refresh()
		g.send(m)
	}
	g.markDirty()
}

// Installing reports whether a snapshot is being installed.
func (g *Group) Installing() bool { return g.log.snapshot != nil }

// beginInstall performs step 1 of a snapshot installation (rule 50): it durably records the intent
// to install and keeps the old log.
func (l *logStore) beginInstall(m *raftpb.Message, s *raftpb.Snapshot) {
	md := s.GetMetadata()
	l.snapshot = s
	l.finish = m
	a := &Append{group: l.group, install: s, Sync: true, Log: wal.Append{
		Group: l.group.id,
		Mark:  wal.Mark{Kind: wal.MarkInstall, Index: kv.LogIndex(md.GetIndex()), Term: kv.Term(md.GetTerm())},
	}}
	l.setHardState(a, m)
	// The entries that the snapshot commits are not stored here yet, so cap the commit index.
	if h := a.Log.HardState; h != nil {
		a.Log.HardState = &wal.HardState{Term: h.Term, Vote: h.Vote, Commit: min(h.Commit, l.view.LastIndex())}
	}
	l.push(a)
}

// Installed notifies the Set that the engine has ingested the snapshot atomically and durably (rule
// 50, step 2). It starts step 3, which resets the log to begin after the snapshot. Raft receives
// its responses when that write completes.
func (s *Set) Installed(g *Group, conf *raftpb.ConfState, desc *kv.Descriptor) {
	if g.stopped {
		return
	}
	l := g.log
	md := l.snapshot.GetMetadata()
	g.applied = kv.LogIndex(md.GetIndex())
	g.appliedTerm = kv.Term(md.GetTerm())
	g.conf = conf
	g.desc = desc
	l.large.kept = nil // the log restarts after the snapshot
	h := l.hard
	a := &Append{group: g, finish: true, Sync: true, responses: l.finish.GetResponses(), Log: wal.Append{
		Group: g.id, HardState: &h,
		Mark: wal.Mark{Kind: wal.MarkReset, Index: kv.LogIndex(md.GetIndex()), Term: kv.Term(md.GetTerm())},
	}}
	l.fill(a, l.finish.GetEntries())
	l.push(a)
}

// resumeWrites submits the writes that were queued behind a snapshot installation.
func (l *logStore) resumeWrites() {
	waiting := l.waiting
	l.snapshot = nil
	l.finish = nil
	l.waiting = nil
	for _, m := range waiting {
		l.append(m)
	}
}

// Checkpoint rewrites the group's few live records at the end of the log, so that an old segment
// can be deleted (rule S5). It returns false if the group has a write in flight or has stopped.
func (g *Group) Checkpoint() bool {
	if !g.Idle() || g.stopped {
		return false
	}
	a, err := g.log.view.Checkpoint(g.set.env.ReadEntry)
	if err != nil {
		g.fail(err)
		return false
	}
	g.log.low = wal.Entry{}
	g.log.push(&Append{group: g, Log: *a})
	return true
}

// Compact discards the entries at or below index to. They must be applied and flushed by the engine
// (rule 51). The new low-water mark is persisted by the group's next write, by WriteLowWater or by
// Checkpoint.
func (g *Group) Compact(to kv.LogIndex) {
	v := g.log.view
	if to < v.FirstIndex() || to > v.LastIndex() || g.Installing() {
		return
	}
	t, err := v.Term(to)
	if err != nil {
		return
	}
	v.Compact(to)
	g.log.low = wal.Entry{Index: to, Term: t}
}

// WriteLowWater persists the index up to which the group's log was compacted, and reports whether
// it started a write. It does nothing if no low-water mark is pending or another write is in
// flight.
func (g *Group) WriteLowWater() bool {
	if g.log.low.Index == 0 || !g.Idle() || g.stopped {
		return false
	}
	g.log.push(&Append{group: g, Log: wal.Append{Group: g.id}})
	return true
}

// InitialState returns the hard state and the configuration from which Raft starts.
func (l *logStore) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	conf := l.group.conf
	if l.hard == (wal.HardState{}) {
		return nil, conf, nil
	}
	return &raftpb.HardState{
		Term: new(uint64(l.hard.Term)), Vote: new(uint64(l.hard.Vote)), Commit: new(uint64(l.hard.Commit)),
	}, conf, nil
}

// Entries returns the entries in [lo, hi) for Raft. A failure to read them is recorded as damage.
func (l *logStore) Entries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	if kv.LogIndex(lo) < l.view.FirstIndex() {
		return nil, raft.ErrCompacted
	}
	if kv.LogIndex(hi) > l.view.LastIndex()+1 {
		return nil, raft.ErrUnavailable
	}
	es, err := l.view.Entries(kv.LogIndex(lo), kv.LogIndex(hi), maxBytes, l.readEntry)
	if err != nil {
		l.damage = err
		return nil, err
	}
	out := make([]*raftpb.Entry, len(es))
	// Raft's entries have pointer fields. Two backing arrays save three allocations per entry.
	buf := make([]raftpb.Entry, len(es))
	nums := make([]uint64, 2*len(es))
	for i := range es {
		nums[2*i] = uint64(es[i].Index)
		nums[2*i+1] = uint64(es[i].Term)
		buf[i].Index = &nums[2*i]
		buf[i].Term = &nums[2*i+1]
		buf[i].Data = es[i].Data
		buf[i].Type = raftpb.EntryType(es[i].Type).Enum()
		out[i] = &buf[i]
	}
	return out, nil
}

// Term returns the term of entry i for Raft.
func (l *logStore) Term(i uint64) (uint64, error) {
	switch {
	case kv.LogIndex(i) < l.view.FirstIndex()-1:
		return 0, raft.ErrCompacted
	case kv.LogIndex(i) > l.view.LastIndex():
		return 0, raft.ErrUnavailable
	}
	t, err := l.view.Term(kv.LogIndex(i))
	// After a restart, the term of the entry before the first one may be unknown. A follower that
	// needs it is sent a snapshot.
	if err != nil {
		return 0, raft.ErrCompacted
	}
	return uint64(t), nil
}

// LastIndex returns the index of the last entry whose write has completed.
func (l *logStore) LastIndex() (uint64, error) { return uint64(l.view.LastIndex()), nil }

// FirstIndex returns the index of the first entry that has not been compacted.
func (l *logStore) FirstIndex() (uint64, error) { return uint64(l.view.FirstIndex()), nil }

// Snapshot implements raft.Storage. It returns only the metadata. The host streams the data
// separately, from an engine snapshot that may be newer.
func (l *logStore) Snapshot() (*raftpb.Snapshot, error) {
	g := l.group
	if g.applied == 0 {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		ConfState: g.conf, Index: new(uint64(g.applied)), Term: new(uint64(g.appliedTerm)),
	}}, nil
}
