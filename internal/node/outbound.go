package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/replication"
)

// RemoteRequest is a request from one partition to the leader of another. Exactly one of Request
// and Find is set.
type RemoteRequest struct {
	Number   uint64       // request number, unique within the requesting loop
	Loop     int          // the requesting loop; echoed in the response
	Observed kv.Timestamp // newest timestamp that the requesting node has observed
	Request  *kv.Request  // a Prepare, Stage, Resolve or Outcome request, or a Read that validates
	// Find asks which nodes have this partition. Loop 0 responds with a WrongPartition error that
	// carries the descriptor known to the core.
	Find kv.PartitionID
	// Key modifies Find to look up the partition that now contains this key, after a split.
	Key kv.Key
}

// RemoteResponse is the response to the RemoteRequest with the same Number. Exactly one of Response
// and Err is set.
type RemoteResponse struct {
	Number   uint64
	Loop     int
	Observed kv.Timestamp // newest timestamp that the responder has observed; also in Response
	Response *kv.Response
	Err      *kv.Error
}

// outboundRequests tracks the requests that this loop's partitions send to other partitions. Each
// request is a single attempt: it follows a few redirects to find the leader, and then either gets
// a response or fails, but is never dropped. Retrying is up to the partition.
//
// Invariants: each message gets a new number, so a response is never matched to the wrong request
// or delivered twice. A response to a request from one term is never delivered in another term
// (A5).
type outboundRequests struct {
	loop      *loop
	core      *coreReplica
	locator   *coreLocator
	followers *followerReads
	seq       uint64                      // last number; starts from the incarnation, so old responses never match
	byNumber  map[uint64]*outboundRequest // requests in flight; never iterated, as map order is not deterministic
	awaited   map[kv.NodeID]int           // requests in flight per node, excluding Resolves, which nothing waits for
	list      []*outboundRequest          // in start order; finished requests have a nil rep
	slots     slots                       // one for each request in byNumber
	// failed holds requests whose error is delivered at the next tick, because a partition must not
	// receive a response while it is still sending the request.
	failed  []*outboundRequest
	leaders map[kv.PartitionID]kv.NodeID // leader cache, learned from responses
	deliver func(r *replica, token uint64, resp *kv.Response, err *kv.Error)
}

type outboundRequest struct {
	rep        *replica // the requesting replica; nil once the request has finished
	term       kv.Term  // the requester's leadership term
	token      uint64
	read       *followerRead // set if the request is for a follower read; token is then its query index
	at         kv.Instant    // start time
	until      kv.Instant    // deadline
	req        *kv.Request
	slot       slot
	number     uint64
	node       kv.NodeID // node that the request was last sent to
	find       bool      // the last message was a lookup of the partition's location
	responsive bool      // the node was responding to heartbeats when the request was sent
	moved      kv.Key    // key that is being looked up, because a split or a merge has moved it
	hops       int
	err        *kv.Error // why the request failed
}

const (
	outboundMax = 1 << 16 // maximum number of requests of each priority in flight
	// outboundTimeout covers all hops of a small request. It exceeds leaderWaitMax, so that a
	// replica without a leader has time to report that.
	outboundTimeout = kv.Instant(time.Second)
	hopsMax         = 3       // limit on redirects: to the core, a replica, and the leader
	leadersMax      = 1 << 12 // maximum number of entries in the leader cache
	// A Resolve, which delivers a transaction's outcome, is deferred if at least deferFrom other
	// requests to the same node are in flight, because each of them will be followed by further
	// messages that can carry it. It is sent at the next slow tick (about every 50 ms) at the
	// latest. A request that encounters the transaction's lock before then queries the outcome.
	deferFrom = 3
)

// send sends a request from leader r to the leader of partition to.
func (c *outboundRequests) send(r *replica, token uint64, to kv.PartitionID, req *kv.Request) {
	c.loop.activate(r)
	// Keep a replica that is retrying in the active list, so that it is ticked.
	r.usedAt = c.loop.now
	q := *req
	q.Partition = to
	c.begin(&outboundRequest{rep: r, term: r.term, token: token, at: c.loop.now, req: &q})
}

// sendForFollower sends an outcome query to an anchor partition on behalf of a follower read.
func (c *outboundRequests) sendForFollower(f *followerRead, i int, req *kv.Request) {
	c.begin(&outboundRequest{rep: f.rep, token: uint64(i), read: f, at: c.loop.now, req: req})
}

func (c *outboundRequests) begin(x *outboundRequest) {
	to := x.req.Partition
	extra := replication.ExtraTimeout(partition.CallBytes(x.req)) + c.loop.groups.Slack()
	x.until = (x.at + outboundTimeout).Add(extra)
	x.slot = slotFor(x.rep, x.req)
	if !c.slots.fits(x.slot, 1) {
		c.fail(x, partition.NoRoom(outboundError(kv.Unavailable, to,
			"this node has too many requests to other partitions in flight for the keyspace")))
		return
	}
	if len(c.list) >= c.slots.limit+2*len(c.byNumber) {
		c.removeEnded()
	}
	c.list = append(c.list, x)
	node, find := c.pickTarget(to)
	c.dispatch(x, node, find)
}

// idle reports whether no request is in flight or has finished since the last cleanup.
func (c *outboundRequests) idle() bool { return len(c.list)+len(c.failed) == 0 }

func outboundError(k kv.Kind, p kv.PartitionID, format string, args ...any) *kv.Error {
	e := kv.Errorf(k, "request to partition %d failed: %s", p, kv.Errorf(k, format, args...).Quote()).
		WithRemedy("; try again")
	e.Partition = p
	return e
}

// pickTarget returns the node to send a request for partition p to: the known leader or, failing
// that, a replica. If neither is known, it returns the core's leader with find set, because the
// core knows the replicas. It returns 0 if no node is known.
func (c *outboundRequests) pickTarget(p kv.PartitionID) (node kv.NodeID, find bool) {
	if r := c.loop.replicas[p]; r != nil {
		if to := r.group.LeaderNode(); to != 0 && !r.group.Leads() {
			return to, false
		}
		// The local replica is the leader, or it queues the request until there is one.
		return c.loop.id.Node, false
	}
	if to := c.leaders[p]; to != 0 && !c.loop.groups.Silent(to, p) {
		return to, false
	}
	if d, ok := c.core.descriptor(p); ok {
		return c.voterOf(d, 0), false
	}
	return c.locator.leader(), true
}

// ledHere reports whether this node is known to lead partition p. For partitions of other loops, it
// relies on the leader cache.
func (c *outboundRequests) ledHere(p kv.PartitionID) bool {
	if r := c.loop.replicas[p]; r != nil {
		return r.leading
	}
	return c.leaders[p] == c.loop.id.Node
}

// voterOf returns the node of a voter other than except, or 0 if there is none. It prefers this
// node, and otherwise picks a random responsive node, or any node if none is responsive.
func (c *outboundRequests) voterOf(d *kv.Descriptor, except kv.NodeID) kv.NodeID {
	var nodes []kv.NodeID
	for _, r := range d.Replicas {
		if r.Role != kv.RoleVoter || r.Node == except {
			continue
		}
		if r.Node == c.loop.id.Node {
			return r.Node
		}
		nodes = append(nodes, r.Node)
	}
	if len(nodes) == 0 {
		return 0
	}
	silent := func(n kv.NodeID) bool { return c.loop.groups.Silent(n, d.Partition) }
	if responsive := slices.DeleteFunc(slices.Clone(nodes), silent); len(responsive) > 0 {
		nodes = responsive
	}
	return nodes[c.loop.rng.IntN(len(nodes))]
}

// dispatch sends the request to a node under a new number.
func (c *outboundRequests) dispatch(x *outboundRequest, node kv.NodeID, find bool) {
	if node == 0 {
		c.fail(x, outboundError(kv.Unavailable, x.req.Partition, "no known node can locate its leader"))
		return
	}
	c.seq++
	x.number = c.seq
	x.node = node
	x.find = find
	x.responsive = !c.loop.groups.Silent(node, x.req.Partition)
	c.add(x)
	m := &RemoteRequest{Number: x.number, Loop: c.loop.id.Loop, Observed: c.loop.observed, Request: x.req}
	if find {
		m.Request = nil
		m.Find = x.req.Partition
		m.Key = x.moved
	}
	if q := x.req.Resolve; q != nil && q.Commit != 0 && c.awaited[node] >= deferFrom {
		c.loop.sendDeferred(node, Message{RemoteRequest: m})
		return
	}
	c.loop.send(node, Message{RemoteRequest: m})
}

func (c *outboundRequests) add(x *outboundRequest) {
	c.byNumber[x.number] = x
	c.slots.take(x.slot)
	if x.req.Resolve == nil {
		c.awaited[x.node]++
	}
}

// remove removes x from the requests in flight. It must be called before x.req is cleared.
func (c *outboundRequests) remove(x *outboundRequest) {
	if c.byNumber[x.number] == nil {
		return
	}
	delete(c.byNumber, x.number)
	c.slots.release(x.slot)
	if x.req.Resolve != nil {
		return
	}
	c.awaited[x.node]--
	if c.awaited[x.node] == 0 {
		delete(c.awaited, x.node)
	}
}

// fail schedules an error response for the next tick.
func (c *outboundRequests) fail(x *outboundRequest, err *kv.Error) {
	c.remove(x)
	x.err = err
	c.failed = append(c.failed, x)
}

// end finishes a request and delivers its result, unless the requester's term has ended.
func (c *outboundRequests) end(x *outboundRequest, resp *kv.Response, err *kv.Error) {
	r := x.rep
	c.remove(x)
	x.rep = nil
	x.req = nil
	switch {
	case r == nil:
	case x.read != nil:
		c.followers.anchorResponded(x.read, int(x.token), resp, err)
	case r.leading && r.term == x.term:
		c.loop.activate(r)
		c.deliver(r, x.token, resp, err)
	}
}

// deliverToLeader delivers a response to the partition leader that requested it.
func deliverToLeader(r *replica, token uint64, resp *kv.Response, err *kv.Error) {
	r.timestamped.Answered(token, resp, err)
}

// forget drops the requests of a replica whose leadership has ended.
func (c *outboundRequests) forget(r *replica) {
	for _, list := range [][]*outboundRequest{c.list, c.failed} {
		for _, x := range list {
			if x.rep == r && x.read == nil {
				c.remove(x)
				x.rep = nil
				x.req = nil
			}
		}
	}
}

// peerLost fails all requests in flight to a node.
func (c *outboundRequests) peerLost(node kv.NodeID) {
	c.giveUp("the connection to node %d broke", func(x *outboundRequest) bool { return x.node == node })
}

// giveUp fails the matching requests in flight. why is a format string with one verb, for the
// request's node.
func (c *outboundRequests) giveUp(why string, match func(*outboundRequest) bool) {
	var gone []*outboundRequest
	for _, x := range c.list {
		if x.rep != nil && x.err == nil && match(x) {
			gone = append(gone, x)
		}
	}
	for _, x := range gone {
		if x.rep == nil {
			// Delivering an earlier error ended this request's term.
			continue
		}
		p := x.req.Partition
		c.forgetLeader(p, x.node)
		c.end(x, nil, outboundError(kv.Unavailable, p, why, x.node))
	}
}

// fellSilent reports whether the request's node has stopped responding to heartbeats since the
// request was sent, which is when a new leader gets elected. A node that was already unresponsive
// gets the full timeout, because it was chosen for lack of an alternative.
func (c *outboundRequests) fellSilent(x *outboundRequest) bool {
	return x.responsive && c.loop.groups.Silent(x.node, x.req.Partition)
}

// tick delivers the scheduled errors and fails the requests that have timed out.
func (c *outboundRequests) tick() {
	failed := c.failed
	c.failed = nil
	for _, x := range failed {
		c.end(x, nil, x.err)
	}
	c.giveUp("node %d stopped responding", c.fellSilent)
	var large []*outboundRequest // large requests, whose deadlines are later than those after them
	for len(c.list) > 0 && (c.list[0].rep == nil || c.loop.now-c.list[0].at > outboundTimeout) {
		x := c.list[0]
		c.list[0] = nil
		c.list = c.list[1:]
		if x.rep != nil && c.loop.now <= x.until {
			large = append(large, x)
			continue
		}
		if x.rep != nil && x.err == nil {
			p := x.req.Partition
			c.forgetLeader(p, x.node)
			c.end(x, nil, outboundError(kv.Timeout, p, "node %d did not respond within %s",
				x.node, time.Duration(x.until-x.at)))
		}
	}
	if len(large) > 0 {
		c.list = append(large, c.list...)
	}
	// One slow request at the front keeps all finished ones behind it in the list. Removing them
	// only once they are the majority costs a constant per request.
	if len(c.list) > 2*len(c.byNumber) {
		c.removeEnded()
	}
}

// removeEnded removes finished requests from the list.
func (c *outboundRequests) removeEnded() {
	c.list = slices.DeleteFunc(c.list, func(x *outboundRequest) bool { return x.rep == nil })
}

// receive handles a response by delivering it or by following its redirect.
func (c *outboundRequests) receive(from kv.NodeID, d *RemoteResponse) {
	c.loop.observe(d.Observed)
	x := c.byNumber[d.Number]
	if x == nil || x.node != from || d.Loop != c.loop.id.Loop {
		return // already finished, abandoned, or from before a restart
	}
	p := x.req.Partition
	if d.Err == nil {
		c.learn(p, from)
		c.end(x, d.Response, nil)
		return
	}
	if d.Err.Kind == kv.Unavailable {
		c.forgetLeader(p, from)
	}
	if c.followMerge(x, d.Err) {
		return
	}
	node, find, err := c.next(x, d.Err)
	switch {
	case err != nil:
		c.end(x, nil, err)
	case x.hops == hopsMax:
		c.end(x, nil, outboundError(kv.Unavailable, p, "none of the %d nodes tried is its leader", hopsMax+1))
	default:
		x.hops++
		c.remove(x)
		c.dispatch(x, node, find)
	}
}

// next returns the node to try after error e, or the error that ends the request. A WrongPartition
// error is final if the partition does not contain the keys or the core does not know the
// partition.
func (c *outboundRequests) next(x *outboundRequest, e *kv.Error) (node kv.NodeID, find bool, err *kv.Error) {
	p := x.req.Partition
	switch {
	case e.Kind == kv.NotLeader && (e.Leader == 0 || e.Leader == x.node):
		c.forgetLeader(p, x.node)
		return 0, false, outboundError(kv.Unavailable, p, "node %d does not know its leader", x.node)
	case e.Kind == kv.NotLeader:
		if !x.find {
			c.learn(p, e.Leader)
		}
		return e.Leader, x.find, nil
	case e.Kind == kv.WrongPartition && x.req.Outcome != nil && (len(e.Key) > 0 || x.moved != nil):
		return c.followAnchor(x, e)
	case e.Kind != kv.WrongPartition || len(e.Key) > 0:
		return 0, false, e
	}
	c.forgetLeader(p, x.node)
	for _, d := range e.Descriptors {
		if d != nil && d.Partition == p {
			// A node that has just denied having the replica is not asked again. After a lookup,
			// the node has only supplied the descriptor, and may well be one of the voters.
			except := x.node
			if x.find {
				except = 0
			}
			node = c.voterOf(d, except)
			if node == 0 {
				err = outboundError(kv.Unavailable, p, "no known node has a replica of it")
			}
			return node, false, err
		}
	}
	if x.find {
		return 0, false, e
	}
	node, find = c.pickTarget(p)
	if node == 0 {
		err = outboundError(kv.Unavailable, p, "no known node can locate its leader")
	}
	return node, find, err
}

// followAnchor redirects an outcome query to the partition that contains the anchor key after a
// split. The query uses term 0, which matches no leader. The response is final, because a split
// never moves undecided transactions (rule X9). Partition IDs increase with each redirect, so the
// chain terminates.
func (c *outboundRequests) followAnchor(x *outboundRequest, e *kv.Error) (node kv.NodeID, find bool, err *kv.Error) {
	q := *x.req.Outcome
	for _, d := range e.Descriptors {
		if d != nil && d.Partition > x.req.Partition && d.Span.Contains(q.Anchor) {
			q.Term = 0
			x.req = &kv.Request{Partition: d.Partition, Outcome: &q}
			x.moved = nil
			x.hops = 0
			return cmp.Or(c.leaders[d.Partition], c.voterOf(d, 0)), false, nil
		}
	}
	if x.moved != nil {
		return 0, false, outboundError(kv.Unavailable, x.req.Partition,
			"it was split, and the core has not learned of the split yet")
	}
	x.moved = q.Anchor
	x.hops = 0
	return c.locator.leader(), true, nil
}

// learn caches the leader of a partition. When the cache is full, it is cleared.
func (c *outboundRequests) learn(p kv.PartitionID, node kv.NodeID) {
	if len(c.leaders) >= leadersMax && c.leaders[p] == 0 {
		clear(c.leaders)
	}
	c.leaders[p] = node
}

func (c *outboundRequests) forgetLeader(p kv.PartitionID, node kv.NodeID) {
	if c.leaders[p] == node {
		delete(c.leaders, p)
	}
}

func (c *outboundRequests) gauges() []Gauge {
	return []Gauge{
		c.slots.gauge("requests to other partitions"),
		// Every tick empties the list, and a partition retries a request only after its error.
		{"requests to other partitions that have failed", int64(len(c.failed)), unbounded, 0},
	}
}
