package placement

import (
	"fmt"

	"github.com/kvd-db/kvd/kv"
)

// View is the cluster as the core's leader sees it. The limits count the running operators, too.
type View struct {
	Nodes           []Node
	Partitions      []Partition // any order; ties are decided by id
	Running         []Operator  // what they will move counts as moved
	Round           int         // counts plans: where there is too much to look at, each looks at another part
	RepairsMax      int         // operators that repair, at most; as many may empty leaving nodes
	ReplicaMovesMax int         // operators that move replicas for balance, at most
	CopiesMax       int         // replicas that are copied to one node, at most; repairs may use as many again. 0 = 4
	LeaderMovesMax  int         // operators that move leaders for balance, at most
	DrainMovesMax   int         // operators that move leaders away from draining nodes, at most
	Gather          bool        // leaders go where timestamps come quickly, as far as loads are known
	LoadMovesMax    int         // operators that move leaders for their load, at most
	SplitsMax       int         // operators that split, at most
	PartitionBytes  int64       // a larger partition is split; not positive: none is, for its load neither
}

// Count sets what each node holds and leads by the view's partitions.
func (v *View) Count() {
	nodes := map[kv.NodeID]*Node{}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		nodes[n.Node], n.Replicas, n.Leaders, n.Bytes = n, 0, 0, 0
	}
	for i := range v.Partitions {
		part := &v.Partitions[i]
		for _, r := range part.Descriptor.Replicas {
			if n := nodes[r.Node]; n != nil {
				n.Replicas++
				n.Bytes += part.Bytes
				if r.Node == part.Leader {
					n.Leaders++
				}
			}
		}
	}
}

// Node is one server of the registry with its load.
type Node struct {
	Candidate
	Liveness kv.Liveness
	Draining bool // it gets nothing, and its leaders leave
	Leaving  bool // as Draining, and its replicas leave
	Replaced bool // it will not return
	Unsteady bool // it has not been live for long: nothing moves there for balance
	Full     bool // its disk: it cannot lead, and takes no copy
	Resting  bool // it was slow lately: it takes a leader only if a drain has no other choice
	Disk     kv.DiskSpace
	Load     NodeLoad
	tally
}

func (n *Node) lost() bool { return n.Replaced || n.Liveness == kv.NodeDead }
func (n *Node) eligible() bool {
	return !n.Replaced && n.Liveness == kv.NodeLive && !n.Draining && !n.Leaving
}

// Partition is one partition with its state.
type Partition struct {
	Descriptor *kv.Descriptor
	Leader     kv.NodeID // 0 = not known: nothing is planned
	Want       int       // voters
	Bytes      int64
	Busy       bool // an operator is under way, or a repair was given up a moment ago
	Paused     bool // another operator was given up a moment ago: it is not split, and its replicas move for repair only
	Pinned     bool // an administrator has moved a replica: none moves for balance
	Split      SplitRights
	Damaged    []kv.ReplicaID // they hold nothing any more that can be trusted
	Unready    []kv.NodeID    // they could not lead it a moment ago: their replicas lack too much
	Load       PartitionLoad
}

// OperatorKind is what an operator does.
type OperatorKind uint8

// The operators.
const (
	AddReplica    OperatorKind = 1 // a voter more, on Node; a learner that is there already is promoted
	RemoveReplica OperatorKind = 2 // no replica on Node any more
	MoveLeader    OperatorKind = 3 // the voter on Node leads
	// ReplaceReplica is AddReplica on Node and RemoveReplica on Old in one joint change.
	ReplaceReplica OperatorKind = 4
	Split          OperatorKind = 5 // the leader, on Node, halves the bytes, or ForLoad the requests
	Sample         OperatorKind = 6 // the leader, on Node, looks for a skew in its requests; nothing changes
)

func (k OperatorKind) String() string {
	switch k {
	case AddReplica:
		return "add replica"
	case RemoveReplica:
		return "remove replica"
	case MoveLeader:
		return "move leader"
	case ReplaceReplica:
		return "replace replica"
	case Split:
		return "split"
	case Sample:
		return "sample"
	}
	return "unknown operator"
}

// Cause is what an operator is for.
type Cause uint8

// The causes.
const (
	ForRepair  Cause = iota // the partition lacks a sound voter
	ForDrain                // a node is to lead nothing
	ForSurplus              // the partition has a replica that it does not need
	ForLeaving              // a node is to hold nothing
	ForLoad                 // what the leader has to do
	ForSize                 // what the partition holds
	ForBalance              // an even spread over nodes, disks and failure domains
)

// Operator is one idempotent step.
type Operator struct {
	Kind      OperatorKind
	Partition kv.PartitionID
	Node      kv.NodeID
	Old       kv.NodeID // ReplaceReplica: whose replica goes; MoveLeader: who leads
	Cause     Cause
	Work      int    // MoveLeader: what moves along, in thousandths of a node's CPUs; 0 = nobody asks it for anything
	Reason    string // for people
}

func (o Operator) String() string {
	if o.Kind == ReplaceReplica {
		return fmt.Sprintf("%v of partition %d on node %d by one on node %d: %s", o.Kind, o.Partition, o.Old, o.Node, o.Reason)
	}
	return fmt.Sprintf("%v of partition %d on node %d: %s", o.Kind, o.Partition, o.Node, o.Reason)
}
