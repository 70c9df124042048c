package kv

import "time"

// TransactionsQuery asks a partition's leader for the cross-partition transactions that are in
// progress in that partition.
type TransactionsQuery struct {
	Partition PartitionID
	// Lost requests, instead of transactions, a page of the LostWrite records whose Seq is above
	// LostAfter. Partition must then be SystemPartition.
	Lost      bool
	LostAfter uint64
}

// TransactionsAnswer is the response to a TransactionsQuery: a point-in-time view of one leader,
// limited to TransactionsMax transactions.
type TransactionsAnswer struct {
	Partition    PartitionID
	Node         NodeID // the partition's leader
	Transactions []TransactionStatus
	More         int         // number of omitted transactions; the youngest are omitted
	Lost         []LostWrite // ordered by Seq; an empty page marks the end
}

// TransactionStatus describes a transaction from the point of view of one partition.
type TransactionStatus struct {
	// Role is "coordinator", "participant" or "resolver". A resolver notifies the participants of a
	// transaction that has committed.
	Role string
	// State is "preparing", "drawing" (waiting for a timestamp), "proposed", "staging" or
	// "committed" for a coordinator, "locking" or "locked" for a participant, and "resolving" for a
	// resolver.
	State string
	ID    TxID
	Age   Age
	// Anchor is the partition that decides the outcome. AnchorKey is the key of the commit's first
	// write.
	Anchor    PartitionID
	AnchorKey Key
	// Since is how long the transaction has been in this partition, accurate to about a
	// millisecond. It restarts at a change of leader. For a resolver it counts from the commit.
	Since   time.Duration
	Waiters int // requests that wait for the transaction's locks in this partition
	// Missing lists the participants whose acknowledgment or confirmation the anchor is still
	// waiting for.
	Missing []PartitionID
	Locks   []LockStatus // in key order
	// MoreLocks is the number of omitted locks. The keys of all locks in a response are limited to
	// TransactionsBytesMax bytes.
	MoreLocks int
}

// LockStatus describes one lock. For a lock on a single key, Span.End is empty.
type LockStatus struct {
	Span      Span
	Exclusive bool
	Waiters   int // requests for which this is the first blocking lock
}

// Timestamp returns the time component of the transaction priority a.
func (a Age) Timestamp() Timestamp {
	t := Timestamp(0)
	for _, b := range a[:8] {
		t = t<<8 | Timestamp(b)
	}
	return t
}
