package core

import (
	"cmp"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
)

// partitionTable is what the leader knows of partitions. A plan gets a snapshot of it in constant time: while it has that, an entry
// is copied before it is changed. The copy is shallow, so the slices that a plan reads are replaced, never changed in place.
type partitionTable struct {
	byID   map[kv.PartitionID]*partitionState
	sorted *btree.BTreeG[*partitionState]
	copied map[kv.PartitionID]bool // since the snapshot; nil: there is none
}

func newPartitionTable() partitionTable {
	return partitionTable{
		byID:   map[kv.PartitionID]*partitionState{},
		sorted: btree.NewG(treeDegree, func(a, b *partitionState) bool { return a.id < b.id }),
	}
}

func (t *partitionTable) snapshot() *btree.BTreeG[*partitionState] {
	t.copied = map[kv.PartitionID]bool{}
	return t.sorted.Clone()
}

func (t *partitionTable) release() { t.copied = nil }

func (t *partitionTable) delete(ps *partitionState) {
	delete(t.byID, ps.id)
	t.sorted.Delete(ps)
}

// unheard is a partition of which nothing is known. It is never changed.
var unreported partitionState

// peek is a partition's state for reading.
func (t *partitionTable) peek(p kv.PartitionID) *partitionState {
	return cmp.Or(t.byID[p], &unreported)
}

// edit is a partition's state for changing, until the next snapshot.
func (t *partitionTable) edit(p kv.PartitionID) *partitionState {
	if ps := t.byID[p]; ps != nil && (t.copied == nil || t.copied[p]) {
		return ps
	}
	ps := *t.peek(p)
	ps.id, t.byID[p] = p, &ps
	t.sorted.ReplaceOrInsert(&ps)
	if t.copied != nil {
		t.copied[p] = true
	}
	return &ps
}

// partitionState is one partition by what was reported and ordered.
type partitionState struct {
	id                kv.PartitionID
	leader            kv.NodeID // 0 = not known
	term              kv.Term   // Invariant: the highest reported one
	applied           kv.LogIndex
	size              size
	exist             []kv.ReplicaID // replicas that are known to exist
	gone              []kv.ReplicaID // replicas that are known to be dropped
	damaged           []kv.ReplicaID
	orders            []*order
	operator          *operator
	failure           failure
	pendingDescriptor pendingDescriptor
	place             leaderPlacement
	pinnedUntil       kv.Instant // no replica moves for balance before
	split             splitHistory
	reason            string // the newest decision about it
}

// size is how much a partition holds, by its leader's last measurement.
type size struct {
	keys, bytes, garbage, stored, history int64
	charges                               []Charge // of a partition of the expiry index
}

// pendingDescriptor is a descriptor under way to the applied state.
type pendingDescriptor struct {
	generation kv.Generation
	at         kv.Instant
}

// failure is what failed last.
type failure struct {
	why      string     // for people; "" = nothing
	at       kv.Instant // Status reports it for as long as OperatorPause
	until    kv.Instant // no operators before
	count    int        // of operators that failed in a row
	quiet    bool       // why is no complaint
	optional bool       // repairs do not wait for until
}

// note keeps an error that is not that of an operator.
func (f *failure) note(why string, now kv.Instant) { f.why, f.at, f.quiet = why, now, false }

// info combines a descriptor with the last report of its leader. t may be nil.
func (t *partitionTable) info(d *kv.Descriptor) kv.PartitionInfo {
	info := kv.PartitionInfo{Descriptor: d}
	if t != nil {
		ps := t.peek(d.Partition)
		info.Leader, info.Term, info.Applied = ps.leader, ps.term, ps.applied
		info.Keys, info.Bytes, info.Garbage = ps.size.keys, ps.size.bytes, ps.size.garbage
	}
	return info
}
