package kv

// Partition returns the partition whose leader must handle q. It returns 0 if q is for the core's
// leader or for the node that receives it.
func (q *AdminRequest) Partition() PartitionID {
	switch {
	case q.MoveLeader != nil:
		return q.MoveLeader.Partition
	case q.Check != nil:
		return q.Check.Partition
	case q.ChangeReplicas != nil:
		return q.ChangeReplicas.Partition
	case q.Transactions != nil && !q.Transactions.Lost:
		return q.Transactions.Partition
	}
	return 0
}

// Idempotent reports whether q may be sent again after its response was lost. It is false for every
// request that is not listed here, including ChangeReplicas. A repeated CreateKeyspace or
// DropKeyspace does no harm, but may fail with Exists or NotFound.
func (q *AdminRequest) Idempotent() bool {
	switch {
	case q.Topology != nil, q.Status != nil, q.NodeStatus != nil, q.Check != nil,
		q.Transactions != nil, q.Events != nil:
		return true
	case q.CreateKeyspace != nil, q.DropKeyspace != nil, q.SetKeyspace != nil,
		q.Join != nil, q.Hold != nil, q.Split != nil:
		return true
	case q.SetDuty != nil:
		return q.SetDuty.Member == nil
	case q.MoveLeader != nil:
		// Without a target, a second attempt would move the leadership again.
		return q.MoveLeader.To != 0
	case q.Policy != nil:
		// Only queries qualify: a delayed first attempt of a grant could undo a later revocation.
		return *q.Policy == PolicyRequest{Known: q.Policy.Known, Enforce: q.Policy.Enforce, Former: q.Policy.Former}
	}
	return false
}
