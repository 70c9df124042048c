package core

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// RequestID identifies a pending admin request. The node assigns it.
type RequestID uint64

// Sink receives the output of a Machine. The node implements it. Its methods must not call back
// into the machine.
type Sink interface {
	// Propose queues a command for the system partition's log. The command may be lost when
	// leadership ends. Within a term it may be delayed, but never reordered.
	Propose(cmd []byte)
	// Order sends an order to a node. The message may be lost.
	Order(to kv.NodeID, o Order)
	// Grant responds to a TimestampRequest. The node must send it only if the leader's lease is
	// still valid according to a clock reading taken after this call.
	Grant(to kv.NodeID, g TimestampGrant)
	// Retain tells a node how far it may collect garbage. The message may be lost, delayed or
	// duplicated.
	Retain(to kv.NodeID, r Retain)
	// Advance tells a node the progress of a cluster version upgrade. The message may be lost.
	Advance(to kv.NodeID, a Advance)
	// QueryClock and ReplyClock carry the messages with which nodes compare their clocks.
	QueryClock(to kv.NodeID, q ClockQuery)
	ReplyClock(to kv.NodeID, r ClockReply)
	// Reply responds to an admin request. It is called once per request.
	Reply(id RequestID, resp *kv.AdminResponse, err *kv.Error)
}

// TimestampRequest is a request to the oracle for Count timestamps, from 1 to
// TimestampsPerGrantMax.
type TimestampRequest struct {
	Seq   uint64 // sequence number chosen by the requesting event loop
	Count uint32
	Loop  int // requesting event loop, echoed in the Grant
	// Epoch is that of the requester's promise of support to the oracle, or 0 (rule L125).
	Epoch uint64
}

// TimestampGrant is the response to the TimestampRequest with the same Seq. It allocates the
// consecutive timestamps from First to First+Count-1. Count is less than requested only if the
// request exceeded TimestampsPerGrantMax.
type TimestampGrant struct {
	Seq   uint64
	First kv.Timestamp
	Count uint32
	Loop  int
	// Pause is the time that the loop should leave between its batches. It is 0 unless the oracle
	// is busy.
	Pause time.Duration
}

// Order is an instruction from the core to a node. Orders are idempotent, and are repeated until
// they are done. Exactly one field is set, apart from Floor.
type Order struct {
	// Create tells the node to create its replica of a new partition. All replicas start as voters
	// with the same empty state, at index 1 and term 1. The order is done when the replica is
	// durable. A replica ID that was dropped is never created again; the node reports an error
	// instead.
	Create *kv.Descriptor
	// Floor accompanies Create if a revisioned keyspace takes the name of a dropped one. It is the
	// revision to which the keyspace jumps before its first write (rule R40).
	Floor kv.Revision
	// Join tells the node to create an empty replica that waits for a snapshot. The replica is a
	// learner, or an initial voter that missed the creation of its partition.
	Join *JoinOrder
	// Drop tells the node to delete a replica permanently, because the replica is no longer a
	// member or its partition was deleted.
	Drop *DropOrder
	// ChangeReplicas tells a partition's leader to add, remove or replace a replica.
	ChangeReplicas *ReplicaChange
	// MoveLeader tells a partition's leader to transfer its leadership.
	MoveLeader *LeaderMove
	// Split tells a partition's leader to split the partition.
	Split *SplitOrder
	// Freeze tells a partition's leader to stop serving for a merge, or to resume.
	Freeze *FreezeOrder
	// Convert tells the node to turn two frozen replicas into that of the merged partition.
	Convert *ConvertOrder
	// Seal tells the leader of a dropped keyspace's partition to reject new work. The leader
	// responds with a TransactionReport once its transactions have finished.
	Seal *SealOrder
	// Settle tells a partition's leader, in response to a TransactionReport, which of the keyspaces
	// that its transactions wait for have been deleted.
	Settle *kv.Settlement
	// Compare tells a partition's leader to have all replicas compute a checksum.
	Compare *CompareOrder
	// Stop tells the node to treat a replica as damaged, because it differs from the majority.
	Stop *ReplicaRef
}

// Partition returns the partition to which the order applies.
func (o *Order) Partition() kv.PartitionID {
	switch {
	case o.Create != nil:
		return o.Create.Partition
	case o.Join != nil:
		return o.Join.Descriptor.Partition
	case o.Drop != nil:
		return o.Drop.Partition
	case o.ChangeReplicas != nil:
		return o.ChangeReplicas.Partition
	case o.MoveLeader != nil:
		return o.MoveLeader.Partition
	case o.Split != nil:
		return o.Split.Partition
	case o.Freeze != nil:
		return o.Freeze.Partition
	case o.Convert != nil:
		return o.Convert.Partition
	case o.Seal != nil:
		return o.Seal.Partition
	case o.Settle != nil:
		return o.Settle.Partition
	case o.Compare != nil:
		return o.Compare.Partition
	case o.Stop != nil:
		return o.Stop.Partition
	}
	return 0
}

// JoinOrder creates an empty replica of a partition.
type JoinOrder struct {
	Descriptor *kv.Descriptor
	Replica    kv.ReplicaID // the receiving node's replica in Descriptor
}

// DropOrder removes one replica and its data.
type DropOrder struct {
	Partition kv.PartitionID
	Replica   kv.ReplicaID
}

// ReplicaChange is one change to a partition's membership. It is done when a report shows a
// descriptor with a voter on node Add and no replica on node Remove. Either may be 0. If Add
// already has a learner, that learner is promoted.
type ReplicaChange struct {
	Partition kv.PartitionID
	// Generation is the latest generation that the core has recorded. A leader with a newer
	// descriptor ignores the order. The core repeats the order if it is still needed.
	Generation kv.Generation
	Add        kv.NodeID
	Remove     kv.NodeID
	Reason     string
	// Learner leaves the added replica without a vote.
	Learner bool
}

// LeaderMove transfers a partition's leadership to the voter on node To.
type LeaderMove struct {
	Partition kv.PartitionID
	To        kv.NodeID
	Reason    string
}

// SplitOrder splits a partition in two (see kv.Descriptor.Split). It is done when a report shows a
// descriptor with a shorter span.
type SplitOrder struct {
	Partition kv.PartitionID
	// Generation is the generation of the core's record. A leader at any other generation ignores
	// the order, so that the core can derive the new partition's initial descriptor from its own
	// record.
	Generation kv.Generation
	// New is the partition ID reserved for the upper half. If it is 0 and ByLoad is set, the leader
	// only samples its requests for skew, such as a hot key, and responds with SplitDeclined.
	New kv.PartitionID
	// At is the split key. If it is empty, the leader chooses the key that halves the bytes or,
	// with ByLoad, the requests.
	At     kv.Key
	ByLoad bool
}

// FreezeOrder freezes a partition for the merge that would create the partition Into.
type FreezeOrder struct {
	Partition  kv.PartitionID
	Generation kv.Generation // a leader at any other generation does not freeze
	Into       kv.PartitionID
	Thaw       bool // the merge was aborted, so its freeze ends
}

// FreezeReport tells the core's leader that the sender's replica is frozen.
type FreezeReport struct {
	Partition, Into kv.PartitionID
	Term            kv.Term // the replica's term, or 0 until the freeze is flushed
}

// ConvertOrder describes a committed merge. It is done when a report lists the merged replica.
type ConvertOrder struct {
	Partition    kv.PartitionID // whose event loop takes the next step; the core starts with Lower
	Lower, Upper kv.PartitionID
	Merged       *kv.Descriptor // the first descriptor of the merged partition
	Term         kv.Term        // its first term
	// The node sets these fields on the way: it led Lower, or one of its two replicas is damaged.
	First, Damaged bool
}

// SealOrder closes a partition of a dropped keyspace to new work.
type SealOrder struct {
	Partition kv.PartitionID
	// Generation is the generation of the core's record. A leader at any other generation ignores
	// the order.
	Generation kv.Generation
}

// SplitDeclined reports that a leader has found no key at which a split would help.
type SplitDeclined struct {
	Partition kv.PartitionID
	Skew      kv.Skew // why a split would not help; SkewNone if there was too little data to decide
	Key       kv.Key
}

// OrderDone reports the result of an order. Err is set if the order failed. Otherwise:
//   - For Create and Join, the replica exists.
//   - For Drop, Dropped is set and the replica no longer exists.
//   - For ChangeReplicas and MoveLeader, Replica is 0, and the message means that a long snapshot
//     transfer is still making progress. The core detects their success from reports.
//   - For Seal, Replica is 0 and Dropped is set, and the message means that the seal is committed.
type OrderDone struct {
	Partition kv.PartitionID
	Replica   kv.ReplicaID
	Dropped   bool
	Err       string
}

// Report describes the replicas of one event loop. The loop sends it to the core's leader about
// every 500 ms, and immediately after it becomes the leader of a partition.
type Report struct {
	Loop, Loops int // index of the loop, and the node's loop count; 0 loops means 1
	// Complete is set if Leaders and Held list everything that the loop leads and holds. Otherwise
	// they list only new entries. One complete report every few seconds is enough.
	Complete bool
	Leaders  []LeaderReport
	Held     []ReplicaRef // existing replicas, including damaged ones
	// Damaged always lists all damaged replicas. They never serve again, and the core replaces them
	// (storage rule 56).
	Damaged  []ReplicaRef
	Replicas int
	Bytes    int64
	Draining bool // the node is shutting down
	DiskFull bool // the log or engine disk is full, so the node cannot lead
	DiskSlow bool // the log disk has been slow or stalled for seconds
	// Resting asks the core not to move leaders to the node for now, for example because it
	// recently gave up its leaderships for being slow (rule L85).
	Resting bool
	// Charges holds the per-keyspace sizes of each expiry index partition in Leaders, once that
	// partition has been measured.
	Charges []Charges
	// RoundTrips holds the node's round trips to all peers that it has measured, sorted by peer. Loop
	// 0 sends them in some of its reports.
	RoundTrips []kv.RoundTrip
	// Unfinished lists the replicas whose creation a crash has interrupted. They do not exist, but hold
	// back the node's log until they are created or dropped. Only complete reports have them.
	Unfinished []ReplicaRef
}

// Charges holds the size of the entries in one partition of the expiry index, grouped by the
// keyspace of the expiring keys.
type Charges struct {
	Partition kv.PartitionID
	Keyspaces []Charge
}

// Charge is a number of bytes that counts against a keyspace's quota.
type Charge struct {
	Keyspace kv.KeyspaceID
	Bytes    int64
}

// covers reports whether partition p belongs to the reporting event loop.
func (r *Report) covers(p kv.PartitionID) bool { return p.Loop(r.Loops) == r.Loop }

// ReplicaRef identifies a replica on the reporting node.
type ReplicaRef struct {
	Partition kv.PartitionID
	Replica   kv.ReplicaID
}

// LeaderReport describes a partition as its leader sees it.
type LeaderReport struct {
	Partition  kv.PartitionID
	Term       kv.Term
	Descriptor *kv.Descriptor // nil if unchanged since the last report
	Applied    kv.LogIndex
	Keys       int64
	Bytes      int64
	Garbage    int64 // number of old versions
	Stored     int64 // bytes of all versions, including old ones
	History    int64 // last measured bytes of old versions
	Kept       bool  // see kv.MoveLeader.Keep
	// Copied is set if the leader is the only voter, and has learners that have all caught up. It is false
	// before kv.VersionSafeDefaults.
	Copied bool
}
