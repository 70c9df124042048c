package node

import "github.com/kvd-db/kvd/kv"

// clientTimestamps serves clients' timestamp requests (rule D13). The requests of one batch share a
// timestamp, which is allocated only after all of them have arrived (rule B1).
type clientTimestamps struct {
	loop      *loop
	requests  *requests
	waiting   waitingList
	arrived   uint64 // number of client requests admitted so far
	requested uint64 // number of admitted requests for which a timestamp has been requested
}

// admit queues a request. If it is meant for the core's leader, another node redirects it, because
// the client would otherwise keep paying for a second round trip.
func (c *clientTimestamps) admit(id RequestID, req *kv.Request, leader kv.NodeID) {
	switch {
	case leader != c.loop.id.Node && !req.IsBatchedTimestampRequest():
		e := kv.Errorf(kv.NotLeader, "this node does not lead the cluster's core; request the timestamp from node %d",
			leader)
		e.Leader = leader
		e.Partition = kv.SystemPartition
		c.requests.reply(id, nil, e)
	case c.waiting.len() >= waitingMax:
		c.requests.reply(id, nil, kv.Errorf(kv.Unavailable,
			"%d requests are already waiting for a timestamp", waitingMax).
			WithRemedy("; try again"))
	default:
		c.arrived++
		c.waiting.add(waitingRequest{id: id, req: req, at: c.loop.now})
	}
}

// due returns the token for a new timestamp request that covers all waiting clients, or 0 if none
// is needed.
func (c *clientTimestamps) due() uint64 {
	if c.requested == c.arrived {
		return 0
	}
	c.requested = c.arrived
	return c.requested
}

// respond responds with ts to the clients that had arrived when the timestamp with this token was
// requested.
func (c *clientTimestamps) respond(token uint64, ts kv.Timestamp) {
	// The token is the value that arrived had at the time of the request. Later clients are at the
	// end of the list, where canceled ones keep their places. They must wait for the next
	// timestamp: a commit with a higher one than ts may have been acknowledged before they arrived.
	later := int(c.arrived - token)
	for _, w := range c.waiting.take(max(len(c.waiting.list)-later, 0)) {
		c.requests.reply(w.id, &kv.Response{Timestamp: ts}, nil)
	}
}

// tick rejects the requests that have waited longer than leaderWaitMax for a timestamp. Their
// clients have a fallback for reading.
func (c *clientTimestamps) tick() {
	for _, w := range c.waiting.takeOlderThan(c.loop.now - leaderWaitMax) {
		c.requests.reply(w.id, nil, kv.Errorf(kv.Unavailable, "timed out waiting for the timestamp oracle").
			WithRemedy("; try again"))
	}
}
