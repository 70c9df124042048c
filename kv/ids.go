package kv

import (
	"encoding/hex"
	"fmt"
	"time"
)

// NodeID identifies a node of the cluster. IDs start at 1. A node whose data was wiped rejoins with
// a new ID.
type NodeID uint64

// PartitionID identifies a partition and its Raft group. IDs start at 1 and are never reused.
type PartitionID uint64

// LoopsMax is the maximum number of event loops of a node.
const LoopsMax = 64

// Loop returns the index of the event loop that owns the partition's replica on a node with the
// given number of loops. The system partition belongs to loop 0. Leader leases rely on every node
// computing the same function.
func (p PartitionID) Loop(loops int) int {
	if loops <= 1 {
		return 0
	}
	return int((p - SystemPartition) % PartitionID(loops))
}

// SystemPartition is the partition of the core, which stores the cluster's metadata and allocates
// timestamps.
const SystemPartition PartitionID = 1

// SystemSpan returns the span in the system partition's descriptor: keyspace 0, which is never
// assigned to users. The core's state is stored separately from all keys.
func SystemSpan() Span { return Keyspace{ID: 0}.Span() }

// ReplicaID identifies a replica within its partition and is never reused there. It is also the
// Raft peer ID.
type ReplicaID uint64

// KeyspaceID identifies a keyspace. IDs start at 1. Every full key starts with the ID of its
// keyspace.
type KeyspaceID uint32

// firstRevisioned is the lowest ID of a revisioned keyspace. With a separate ID range, a descriptor
// or full key alone shows whether its keyspace is revisioned.
const firstRevisioned KeyspaceID = 1 << 31

// Revisioned reports whether the keyspace has SchemeRevisioned.
func (id KeyspaceID) Revisioned() bool { return id >= firstRevisioned }

// For returns the ID for a new keyspace of scheme s, where id is the next free ID.
func (id KeyspaceID) For(s Scheme) KeyspaceID {
	if s == SchemeRevisioned {
		return id | firstRevisioned
	}
	return id
}

// Generation is the version of a Descriptor. It increases with each change of the partition's
// bounds or replicas.
type Generation uint64

// Term is a Raft term.
type Term uint64

// LogIndex is a position in a Raft log, starting at 1.
type LogIndex uint64

// Revision numbers the changes of the core or of a revisioned keyspace consecutively, starting at
// 1.
type Revision uint64

// Timestamp orders the commits and reads of a cluster, and is allocated by the timestamp oracle.
// Its value is (milliseconds since the Unix epoch) << 18 | counter, so timestamps compare as
// numbers. 0 means no timestamp.
type Timestamp uint64

// TimestampCounterBits is the number of low bits of a Timestamp that hold the counter.
const TimestampCounterBits = 18

// MakeTimestamp builds a timestamp from its components. counter must be below
// 1<<TimestampCounterBits.
func MakeTimestamp(unixMillis int64, counter uint32) Timestamp {
	return Timestamp(unixMillis)<<TimestampCounterBits | Timestamp(counter)
}

// UnixMillis returns the time component, in milliseconds since the Unix epoch.
func (t Timestamp) UnixMillis() int64 { return int64(t >> TimestampCounterBits) }

// Counter returns the counter component, which orders timestamps within a millisecond.
func (t Timestamp) Counter() uint32 { return uint32(t & (1<<TimestampCounterBits - 1)) }

// Add returns t moved by d, in whole milliseconds. The result is at least 0.
func (t Timestamp) Add(d time.Duration) Timestamp {
	if d < 0 {
		return t - min(t, MakeTimestamp(-d.Milliseconds(), 0))
	}
	return t + MakeTimestamp(d.Milliseconds(), 0)
}

// Sub returns the time from u to t, in whole milliseconds.
func (t Timestamp) Sub(u Timestamp) time.Duration {
	return time.Duration(t.UnixMillis()-u.UnixMillis()) * time.Millisecond
}

// EndOfMillisecond returns the last timestamp that has the same time component.
func (t Timestamp) EndOfMillisecond() Timestamp { return t | (1<<TimestampCounterBits - 1) }

// String returns the decimal value followed by its time, as in
// "114689...@2026-11-24T10:00:00.123Z".
func (t Timestamp) String() string {
	if t == 0 {
		return "0"
	}
	return fmt.Sprintf("%d@%s", uint64(t), time.UnixMilli(t.UnixMillis()).UTC().Format("2006-01-02T15:04:05.000Z"))
}

// TxID is a transaction ID: 16 random bytes that the client chooses for one commit attempt. Every
// resend of that attempt carries the same ID (rule A1).
type TxID [16]byte

// IsZero reports whether the ID is unset.
func (id TxID) IsZero() bool { return id == TxID{} }

// String returns the ID as 32 hexadecimal digits.
func (id TxID) String() string { return hex.EncodeToString(id[:]) }

// ParseTxID parses the output of TxID.String.
func ParseTxID(s string) (TxID, error) {
	var id TxID
	if len(s) != 2*len(id) {
		return id, fmt.Errorf("a transaction ID must have %d hexadecimal digits, got %d", 2*len(id), len(s))
	}
	_, err := hex.Decode(id[:], []byte(s))
	return id, err
}

// Instant is a reading of a node's monotonic clock, in nanoseconds. Instants from different nodes
// are never compared.
type Instant int64

// Add returns t+d.
func (t Instant) Add(d time.Duration) Instant { return t + Instant(d) }
