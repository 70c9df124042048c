package routing

import "github.com/kvd-db/kvd/kv"

// Leadership identifies one term of one partition.
type Leadership struct {
	Partition kv.PartitionID
	Term      kv.Term
}

// leavesLeadership reports whether a commit would get its next ID for another leadership than Op.Follows.
// A commit that has an ID stays tied to its term, and must find out its outcome.
func (c *Retrier) leavesLeadership(p *Location) bool {
	follows := c.op.Follows
	return follows != Leadership{} && c.attempt.commit == nil && follows != Leadership{p.Descriptor.Partition, p.Term}
}

// PendingLost returns the error for an attempt that has read pending versions, which may not have committed.
func PendingLost(key kv.Key) *kv.Error {
	e := kv.Error{Kind: kv.Conflict, Key: key}
	return e.WithMessage("its partition's leader has changed since the transaction read it").
		WithRemedy("; run the transaction again")
}
