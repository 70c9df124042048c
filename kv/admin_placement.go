package kv

import "time"

// Split cuts the partition that has a key in two, so that the second one begins at the key. It is answered with the Topology of
// the partitions on both sides of the cut, once they have leaders. If a partition begins there already, nothing is done.
type Split struct {
	Keyspace string
	Key      []byte // a user key
}

// Duty is what an administrator wants of a node. It outlasts restarts.
type Duty uint8

// The duties. Numbers are durable.
const (
	DutyActive  Duty = 0
	DutyDrained Duty = 1 // it leads nothing and gets no new replicas, but keeps those that it has
	DutyLeaving Duty = 2 // as drained, and its replicas move away; then it is removed. It may become active again until then
	DutyRemoved Duty = 3 // for ever. Asked for, it declares a node that is not live to be lost: its replicas are replaced at once
)

func (d Duty) String() string {
	switch d {
	case DutyActive:
		return "active"
	case DutyDrained:
		return "drained"
	case DutyLeaving:
		return "leaving"
	case DutyRemoved:
		return "removed"
	}
	return "unknown"
}

// SetDuty gives a node a duty. It is answered when that is durable; NodeReport.Left says what is still to be done.
type SetDuty struct {
	Node NodeID
	Duty Duty
}

// DiskSpace is that of the disk with a node's data, in bytes; zeros: not known.
type DiskSpace struct{ Free, Total int64 }

// PartitionDetail is what the core's leader knows of a partition beyond what clients need.
type PartitionDetail struct {
	Requests int   // a second, lately
	Written  int64 // bytes a second, lately
	Skew     Skew
	SkewKey  Key    // the key that Skew speaks of
	Trouble  string // what is wrong with it; empty: nothing
	Reason   string // why it is where it is: the newest decision about it that is known
}

// Skew is why a split would not halve a partition's load or size.
type Skew uint8

// The skews. Numbers cross the wire.
const (
	SkewNone       Skew = 0
	SkewHotKey     Skew = 1 // one key has a third of all requests, or more
	SkewSequential Skew = 2 // keys are written in ascending or descending order: a split would only move the load
	SkewLargeKey   Skew = 3 // all bytes are those of one key
)

func (s Skew) String() string {
	switch s {
	case SkewHotKey:
		return "hot key"
	case SkewSequential:
		return "sequential inserts"
	case SkewLargeKey:
		return "one large key"
	}
	return ""
}

// OperatorsAnswer has the operators under way, the oldest first.
type OperatorsAnswer struct{ Operators []OperatorStatus }

// OperatorStatus is one step that the core has a partition take.
type OperatorStatus struct {
	Partition PartitionID
	Kind      string // add-replica, move-replica, remove-replica, move-leader, split
	From, To  NodeID // 0: none
	Reason    string
	Step      string // what it waits for now
	Age       time.Duration
}

// EventsQuery asks for what the core has decided and seen.
type EventsQuery struct {
	After uint64 // only events with a higher Seq
	Limit int    // 0: all that are kept. With After the oldest of them, without it the newest
}

// EventsAnswer has events, the oldest first.
type EventsAnswer struct{ Events []Event }

// Event is one thing that has happened to the cluster. The newest ones are kept, over changes of the core's leader.
type Event struct {
	Seq       uint64 // dense, from 1
	At        Timestamp
	Kind      string // that of an operator, or: node-joined, node-silent, node-frozen, node-restarted, node-dead, node-back, node-duty, node-removed, skew, given-up, user, quota, compaction
	Partition PartitionID
	Node      NodeID
	Text      string // what and why, in a sentence
}
