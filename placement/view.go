package placement

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// View is the cluster as the core's leader sees it. Its limits apply to the sum of running and
// newly planned operators.
type View struct {
	Nodes      []Node
	Partitions []Partition // in any order; ties are broken by ID
	Running    []Operator  // operators in progress; their moves are treated as complete
	// Round is the sequence number of the plan. When there are too many candidates to examine, each
	// round examines a different subset.
	Round           int
	RepairsMax      int   // limit on repairs, and separately on moves off leaving nodes
	ReplicaMovesMax int   // limit on replica moves for balance
	CopiesMax       int   // limit on snapshot transfers to one node, doubled for repairs; 0 means 4
	LeaderMovesMax  int   // limit on leader moves for balance
	DrainMovesMax   int   // limit on leader moves off draining nodes
	Gather          bool  // move leaders by timestamp latency, where known
	LoadMovesMax    int   // limit on leader moves for load
	SplitsMax       int   // limit on splits
	PartitionBytes  int64 // size above which a partition is split; 0 or less also disables splits by load
	Settled         bool  // no replica move or split has started lately, so the next one needs a larger imbalance
	ReturnsMax      int   // limit on leader moves to a nearer or more preferred voter
	Prefer          Preferences
	Leases          bool // reads and timestamps do not wait for a majority
	// PartitionBytesEverywhere replaces PartitionBytes for a partition that every node stores, if it is
	// larger.
	PartitionBytesEverywhere int64
}

// Count sets the Replicas, Leaders and Bytes of each node from the view's partitions.
func (v *View) Count() {
	nodes := map[kv.NodeID]*Node{}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		nodes[n.Node] = n
		n.Replicas = 0
		n.Leaders = 0
		n.Bytes = 0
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

// Node describes a registered node and its load.
type Node struct {
	Candidate
	Liveness kv.Liveness
	Draining bool // the node receives no replicas or leaders, and its leaders move away
	Leaving  bool // like Draining, and its replicas move away too
	Replaced bool // the node was replaced and will never come back
	Unsteady bool // it only recently became live, so balancing moves no replicas to it
	Full     bool // its disk is full, so it cannot lead or receive replicas
	Resting  bool // the node was slow recently, so it gets leaders only as a drain's last resort
	Slow     bool // its disk is slow, so it gets replicas only as a last resort, and no leaders for balance
	Hung     bool // its disk has stalled for so long that its replicas count as lost
	Disk     kv.DiskSpace
	Load     NodeLoad
	// Interrupted is set if the node has lately been cut off or paused, however briefly. It gets
	// replicas only as a last resort (rule Z20).
	Interrupted bool
	// SteadyFor is how long the core's leader has seen the node live and able to lead.
	SteadyFor  time.Duration
	RoundTrips []kv.RoundTrip // as the node has reported them, sorted by peer
	tally
}

func (n *Node) lost() bool { return n.Replaced || n.Liveness == kv.NodeDead || n.Hung }
func (n *Node) eligible() bool {
	return !n.lost() && n.Liveness == kv.NodeLive && !n.Draining && !n.Leaving
}

// Partition describes a partition and its state.
type Partition struct {
	Descriptor *kv.Descriptor
	Leader     kv.NodeID // 0 if unknown, in which case nothing is planned
	Want       int       // target number of voters
	Bytes      int64
	Busy       bool // an operator is running, or a repair failed recently
	Paused     bool // another kind of operator failed recently: no splits, and only repairs move replicas
	Pinned     bool // an administrator moved a replica, so none moves for balance
	Split      SplitRights
	Damaged    []kv.ReplicaID // replicas whose data cannot be trusted
	Unready    []kv.NodeID    // nodes that recently failed to take over leadership
	Failed     []kv.NodeID    // nodes on which a new replica has failed since the last one succeeded
	Load       PartitionLoad
	Kept       bool // etcd's MoveLeader chose the leader, so it does not move to even out counts
	// HoldDown is how long a voter in another region must have been steady before the leader moves
	// there (rule Z18). Drains ignore it.
	HoldDown time.Duration
}

// SystemHoldDownMin is the shortest hold-down time of the system partition. All writes wait while its
// leader moves, and an administrator may have just put that leader where it is.
const SystemHoldDownMin = time.Minute

// OperatorKind is the action of an operator.
type OperatorKind uint8

// The operator kinds.
const (
	AddReplica    OperatorKind = 1 // adds a voter on Node, or promotes the learner there
	RemoveReplica OperatorKind = 2 // removes the replica on Node
	MoveLeader    OperatorKind = 3 // transfers leadership to the voter on Node
	// ReplaceReplica combines AddReplica on Node and RemoveReplica on Old in one joint change. If its
	// cause is ForLoad, the new replica then takes over the leadership.
	ReplaceReplica OperatorKind = 4
	Split          OperatorKind = 5 // the leader on Node halves the bytes, or the requests if ForLoad
	Sample         OperatorKind = 6 // the leader on Node checks its requests for skew, such as a hot key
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

// Cause is the purpose of an operator.
type Cause uint8

// The causes of operators.
const (
	ForRepair  Cause = iota // the partition lacks a healthy voter
	ForDrain                // a node must give up its leaders
	ForSurplus              // the partition has an unneeded replica
	ForLeaving              // a node must give up its replicas
	ForLoad                 // the load on the partition's leader calls for a move or a split
	ForSize                 // the partition is too large
	ForBalance              // an even spread over nodes, disks and failure domains
	ForRegion               // another voter is more preferred, or much nearer to a majority
)

// Operator is one idempotent step.
type Operator struct {
	Kind      OperatorKind
	Partition kv.PartitionID
	Node      kv.NodeID
	Old       kv.NodeID // ReplaceReplica: node that loses its replica; MoveLeader: current leader
	Cause     Cause
	Work      int    // MoveLeader: CPU load that moves, in thousandths; 0 if idle
	Crosses   bool   // MoveLeader: an optional move between regions, which raises the partition's hold-down time
	Reason    string // human-readable explanation
}

func (o Operator) String() string {
	if o.Kind == ReplaceReplica {
		return fmt.Sprintf("%v of partition %d on node %d by one on node %d: %s",
			o.Kind, o.Partition, o.Old, o.Node, o.Reason)
	}
	return fmt.Sprintf("%v of partition %d on node %d: %s", o.Kind, o.Partition, o.Node, o.Reason)
}
