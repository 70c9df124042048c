package kv

import "time"

// Split divides the partition that contains Key in two, so that the second partition starts at Key.
// The response is the Topology of the two partitions, and is sent once both have leaders. If a
// partition already starts at Key, nothing changes.
type Split struct {
	Keyspace string
	Key      []byte // a user key
	// MergeAt, if set instead of Key, requests the opposite: the partition that starts at this user key
	// is merged with the one before it. The response is the Topology of the partition that then
	// contains the key. If no partition starts at the key, nothing changes.
	MergeAt []byte
}

// Duty is the administrative state of a node. It persists across restarts.
type Duty uint8

// The duties of a node: the states that an administrator can request. The numbers are stored and
// must not change.
const (
	DutyActive Duty = 0
	// DutyDrained means that the node leads no partitions and receives no new replicas, but keeps
	// its existing replicas.
	DutyDrained Duty = 1
	// DutyLeaving drains the node, moves its replicas away, and then removes it. Until then, the
	// node can be made active again.
	DutyLeaving Duty = 2
	// DutyRemoved is permanent. Setting it declares that a node that is not live is lost, and its
	// replicas are replaced immediately.
	DutyRemoved Duty = 3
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

// SetDuty changes the duty of a node. The response is sent as soon as the change is durable;
// NodeReport.Left reports the work that remains.
type SetDuty struct {
	Node NodeID
	Duty Duty
	// Member, if set, is a change through etcd's member API. Node and Duty are then unused.
	Member *MemberChange
}

// DiskSpace is the free and total space, in bytes, of the disk that holds a node's data. Both are 0
// if unknown.
type DiskSpace struct{ Free, Total int64 }

// PartitionDetail holds the load and placement information that the core's leader has about a
// partition. Clients do not need it for routing.
type PartitionDetail struct {
	Requests int   // recent requests per second
	Written  int64 // recent bytes written per second
	Skew     Skew
	SkewKey  Key    // the key at which the load or data is concentrated (see Skew)
	Trouble  string // the partition's current problem; empty if there is none
	Reason   string // the reason for the latest known placement decision about the partition
}

// Skew is the reason why a split would not halve a partition's load or size.
type Skew uint8

// The kinds of skew. The numbers are sent over the network and must not change.
const (
	SkewNone       Skew = 0
	SkewHotKey     Skew = 1 // one key receives at least a third of all requests
	SkewSequential Skew = 2 // keys are written in sorted order, so a split would only move the load
	SkewLargeKey   Skew = 3 // one key accounts for all of the data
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

// OperatorsAnswer lists the operators (repair and balancing steps) in progress, oldest first.
type OperatorsAnswer struct{ Operators []OperatorStatus }

// OperatorStatus describes an operator: one step of repair or balancing that the core is carrying
// out on a partition.
type OperatorStatus struct {
	Partition PartitionID
	Kind      string // add-replica, move-replica, remove-replica, move-leader or split
	From, To  NodeID // 0 if not applicable
	Reason    string
	Step      string // the condition that the operator is currently waiting for
	Age       time.Duration
}

// EventsQuery requests entries of the core's event history, which records its decisions and
// observations.
type EventsQuery struct {
	After uint64 // return only events with a higher Seq
	// Limit is the maximum number of events, or 0 for all retained events. It selects the oldest
	// events if After is set, and the newest otherwise.
	Limit int
}

// EventsAnswer lists events, oldest first.
type EventsAnswer struct{ Events []Event }

// Event is one entry of the cluster's event history. The core retains the newest events, also
// across changes of its leader.
type Event struct {
	Seq uint64 // consecutive, starting at 1
	At  Timestamp
	// Kind is an OperatorStatus.Kind or one of node-joined, node-silent, node-frozen,
	// node-restarted, node-dead, node-back, node-duty, node-removed, skew, given-up, user, quota,
	// compaction and member.
	Kind      string
	Partition PartitionID
	Node      NodeID
	Text      string // a sentence that describes the event and its cause
}
