package session

import "github.com/kvd-db/kvd/kv"

// once reports whether a second copy of a request might execute it a second time. It is sent again
// only if the previous copy was certainly not executed. If a response is lost, a write with an ID
// asks for its receipt (writeid.go), and any other ends as Ambiguous at once.
func atMostOnce(q *kv.Request) bool { return q.Revised != nil && q.Writes() }

// Once reports whether the request is such that it may be sent again only if it was surely not done.
func (c *Retrier) Once() bool { return atMostOnce(&c.op.Request) }

// here is the caller's own node, the first time, if it has a replica.
func (c *Retrier) here(p *Location) kv.NodeID {
	if c.op.Here == 0 || c.stats.Sends > 0 {
		return 0
	}
	r, _ := p.Descriptor.ReplicaOn(c.op.Here)
	return r.Node
}

// own is the caller's own node, unless it was just asked: it takes part when a new leader is elected.
func (c *Retrier) own(p *Location) kv.NodeID {
	if c.op.Own == 0 || c.node == c.op.Own {
		return 0
	}
	r, _ := p.Descriptor.ReplicaOn(c.op.Own)
	return r.Node
}

// doubtLeader forgets who leads a revisioned keyspace if a call ended while its copy had no answer. Else a caller whose calls are shorter than the
// patience with a silent node would ask the same one for ever. That a caller gives up may mean the same: to ask the own node costs little.
func (c *Retrier) forgetUnresponsiveLeader(why *kv.Error) {
	silent := why.Kind == kv.Timeout || why.Kind == kv.Canceled && c.op.Own != 0
	if c.state == stateSent && c.op.Request.Revised != nil && silent {
		c.s.Map.ForgetLeader(c.req.Partition, c.node)
	}
}
