package node

import "github.com/kvd-db/kvd/kv"

// clientDraws answers clients that ask the core's leader for a timestamp (rule D13). Requests that
// arrive in one turn share a draw, which is requested after all of them have arrived (rule B1).
type clientDraws struct {
	loop     *loop
	requests *requests
	waiting  waitingList
	arrived  uint64 // how many requests have been admitted
	asked    uint64 // how many of them a draw has been requested for
}

// admit queues a request. Other nodes could draw too, but that would take a second round trip, so
// they name the leader instead.
func (c *clientDraws) admit(id RequestID, req *kv.Request, leader kv.NodeID) {
	switch {
	case leader != c.loop.id.Node:
		e := kv.Errorf(kv.NotLeader, "this node does not lead the cluster's core: ask node %d for a timestamp", leader)
		e.Leader, e.Partition = leader, kv.SystemPartition
		c.requests.reply(id, nil, e)
	case c.waiting.len() >= waitingMax:
		c.requests.reply(id, nil, kv.Errorf(kv.Unavailable, "%d requests are waiting for a timestamp: try again", waitingMax))
	default:
		c.arrived++
		c.waiting.add(waitingRequest{id: id, req: req, at: c.loop.now})
	}
}

// due returns the token for a new draw that serves all waiting requests, or 0 if none is needed.
func (c *clientDraws) due() uint64 {
	if c.asked == c.arrived {
		return 0
	}
	c.asked = c.arrived
	return c.asked
}

// drawn answers the requests that had arrived when the draw with this token was requested.
func (c *clientDraws) drawn(token uint64, ts kv.Timestamp) {
	later := int(c.arrived - token)
	for _, w := range c.waiting.take(max(len(c.waiting.list)-later, 0)) {
		c.requests.reply(w.id, &kv.Response{Timestamp: ts}, nil)
	}
}

// tick refuses the requests that have waited too long. Their clients have another way to read.
func (c *clientDraws) tick() {
	for _, w := range c.waiting.takeOlderThan(c.loop.now - leaderWaitMax) {
		c.requests.reply(w.id, nil, kv.Errorf(kv.Unavailable, "the oracle has not granted a timestamp in time: try again"))
	}
}
