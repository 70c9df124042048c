package core

import (
	"cmp"

	"github.com/google/btree"

	"github.com/kvd-db/kvd/kv"
)

// partitionTable holds the leader's volatile state for each partition. A plan takes a snapshot of
// the table in constant time. While a snapshot exists, entries are copied on write. The copy is
// shallow, so slices that a plan reads must be replaced, never modified in place.
type partitionTable struct {
	byID   map[kv.PartitionID]*partitionState
	sorted *btree.BTreeG[*partitionState]
	copied map[kv.PartitionID]bool // entries copied since the snapshot; nil without one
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

// unreported stands in for a partition that has no entry in the table. It must not be modified.
var unreported partitionState

// peek returns a partition's state for reading only.
func (t *partitionTable) peek(p kv.PartitionID) *partitionState {
	return cmp.Or(t.byID[p], &unreported)
}

// edit returns a partition's state for modification, and creates it if necessary. The caller may
// modify it until the next snapshot.
func (t *partitionTable) edit(p kv.PartitionID) *partitionState {
	if ps := t.byID[p]; ps != nil && (t.copied == nil || t.copied[p]) {
		return ps
	}
	ps := *t.peek(p)
	ps.id = p
	t.byID[p] = &ps
	t.sorted.ReplaceOrInsert(&ps)
	if t.copied != nil {
		t.copied[p] = true
	}
	return &ps
}

// partitionState holds the reported state of one partition, and its orders and operator.
type partitionState struct {
	id                kv.PartitionID
	leader            kv.NodeID // 0 if unknown
	term              kv.Term   // highest reported term
	applied           kv.LogIndex
	size              size
	copied            bool           // see LeaderReport.Copied
	exist             []kv.ReplicaID // replicas that are known to exist
	gone              []kv.ReplicaID // replicas that are known to be dropped
	damaged           []kv.ReplicaID
	orders            []*order
	operator          *operator
	failure           failure
	pendingDescriptor pendingDescriptor
	place             leaderPlacement
	pinnedUntil       kv.Instant // no replica moves for balance before this time
	split             splitHistory
	merge             mergeHistory
	reason            string // text of the last placement decision
}

// size holds the last size measurement of a partition's leader.
type size struct {
	keys, bytes, garbage, stored, history int64
	charges                               []Charge // bytes per keyspace; only for partitions of the expiry index
}

// pendingDescriptor identifies a descriptor that was proposed but may not be applied yet.
type pendingDescriptor struct {
	generation kv.Generation
	at         kv.Instant
}

// failure describes a partition's last failure and the resulting backoff.
type failure struct {
	why      string     // human-readable cause; empty if there is no failure
	at       kv.Instant // the status reports the failure for OperatorPause after this
	until    kv.Instant // end of the backoff for operators
	count    int        // number of consecutive failed operators
	quiet    bool       // the status does not report the failure as a problem
	optional bool       // the backoff does not apply to repairs
	// targets are the nodes on which a new replica has failed since the last one succeeded. A running
	// plan may be reading the slice.
	targets []kv.NodeID
}

// note records an error that did not come from an operator.
func (f *failure) note(why string, now kv.Instant) {
	f.why = why
	f.at = now
	f.quiet = false
}

// info combines a descriptor with the last report of its leader. t may be nil.
func (t *partitionTable) info(d *kv.Descriptor) kv.PartitionInfo {
	info := kv.PartitionInfo{Descriptor: d}
	if t != nil {
		ps := t.peek(d.Partition)
		info.Leader = ps.leader
		info.Term = ps.term
		info.Applied = ps.applied
		info.Keys = ps.size.keys
		info.Bytes = ps.size.bytes
		info.Garbage = ps.size.garbage
	}
	return info
}
