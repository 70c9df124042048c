package node

import "github.com/kvd-db/kvd/kv"

// Indexes returns the commit index and the applied index of this loop's replica of a partition. ok
// is false if the loop runs no replica of the partition.
func (n *Node) Indexes(p kv.PartitionID) (commit, applied kv.LogIndex, ok bool) {
	r := n.loop.replicas[p]
	if r == nil {
		return 0, 0, false
	}
	return r.group.Commit(), r.group.Applied(), true
}
