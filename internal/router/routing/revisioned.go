package routing

import "github.com/kvd-db/kvd/kv"

// atMostOnce reports whether resending q could execute it twice. Such a request is resent only if
// the previous send was certainly not executed. After a lost response, a write with an ID queries
// its receipt (writeid.go), and any other write immediately fails as Ambiguous.
func atMostOnce(q *kv.Request) bool { return q.Revisioned != nil && q.Writes() }

// Once reports whether the request may be resent only if it was certainly not executed.
func (c *Retrier) Once() bool { return atMostOnce(&c.op.Request) }

// here returns Op.Here for the first send if that node has a replica, and 0 otherwise.
func (c *Retrier) here(p *Location) kv.NodeID {
	if c.op.Here == 0 || c.stats.Sends > 0 {
		return 0
	}
	r, _ := p.Descriptor.ReplicaOn(c.op.Here)
	return r.Node
}

// own returns Op.Own if that node has a replica and was not just tried, and 0 otherwise. A replica
// takes part in elections, so it learns of a new leader.
func (c *Retrier) own(p *Location) kv.NodeID {
	if c.op.Own == 0 || c.node == c.op.Own {
		return 0
	}
	r, _ := p.Descriptor.ReplicaOn(c.op.Own)
	return r.Node
}

// forgetUnresponsiveLeader forgets the leader of a revisioned keyspace if the call timed out while
// waiting for its response. Otherwise a caller whose deadlines are shorter than the router's
// timeouts would keep trying the same node forever. A canceled call counts too if Op.Own is set,
// because querying the own node is cheap.
func (c *Retrier) forgetUnresponsiveLeader(why *kv.Error) {
	silent := why.Kind == kv.Timeout || why.Kind == kv.Canceled && c.op.Own != 0
	if c.state == stateSent && c.op.Request.Revisioned != nil && silent {
		c.s.Map.ForgetLeader(c.req.Partition, c.node)
	}
}
