package node

import "github.com/kvd-db/kvd/kv"

// KnownLeader returns the leader of a partition as known to this loop's replica, or 0 if the
// replica knows no leader. ok is false if the loop runs no replica of the partition.
func (n *Node) KnownLeader(p kv.PartitionID) (leader kv.NodeID, ok bool) {
	r := n.loop.replicas[p]
	if r == nil {
		return 0, false
	}
	return r.group.LeaderNode(), true
}
