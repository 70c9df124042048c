package routing

import "github.com/kvd-db/kvd/kv"

// NearTriesMax is the maximum number of nearby replicas at which a follower read is tried, one
// after another and without backoff, before it is routed to the leader.
const NearTriesMax = 3

// nearTries records the replicas at which a follower read was tried.
type nearTries struct {
	tried [NearTriesMax]kv.NodeID
	n     int
	led   bool // the last replica tried was the presumed leader
	over  bool // all further sends go to the leader
}

// Bound returns the timestamp up to which a replica must be complete to serve the read. It returns
// 0 if only the leader can serve it.
func (o *Op) Bound() kv.Timestamp {
	switch q := &o.Request; {
	case q.Read != nil:
		return max(q.Read.Timestamp, q.Read.NotBefore)
	case q.Scan != nil:
		return max(q.Scan.Timestamp, q.Scan.NotBefore)
	}
	return 0
}

// Near reports whether the current send went to a replica chosen for proximity, so that another
// replica can take over if it does not respond.
func (c *Retrier) Near() bool { return c.tries.near.n > 0 && !c.tries.near.over }

// Brief reports whether the current send went to a nearby follower, and so should use a short
// timeout.
func (c *Retrier) Brief() bool { return c.Near() && !c.tries.near.led }

// NearTries returns the number of sends to nearby replicas.
func (c *Retrier) NearTries() int { return c.tries.near.n }

// nearest returns the next nearby replica to try, or 0 if the read should go to the leader.
func (c *Retrier) nearest(p *Location) kv.NodeID {
	t := &c.tries.near
	if !c.op.Anywhere || t.over {
		return 0
	}
	if c.s.Nearest != nil && t.n < NearTriesMax {
		if n := c.s.Nearest(p, c.op.Bound(), t.tried[:t.n]); n != 0 {
			t.tried[t.n] = n
			t.n++
			t.led = n == p.Leader
			return n
		}
	}
	t.over = true
	return 0
}

// refusedNear handles an error from a nearby replica. It returns false if every replica would
// return the same error.
func (c *Retrier) refusedNear(e *kv.Error) bool {
	switch e.Kind {
	case kv.NotLeader:
		if b := c.op.Bound(); b != 0 && e.Closed >= b {
			// The replica is up to date, so it must have found a lock, which only the leader can
			// resolve (rule G5).
			c.tries.near.over = true
		}
		c.learnLeader(e)
		return true
	case kv.Unavailable, kv.DiskFull, kv.Ambiguous, kv.Timeout, kv.Canceled, kv.Closed:
		c.s.Map.ForgetLeader(c.req.Partition, c.node)
		return true
	}
	return false
}

func (c *Retrier) nextNear(why *kv.Error) Action {
	c.tries.last = why
	return c.route()
}
