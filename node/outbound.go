package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/replication"
)

// RemoteRequest is what the leader of one partition asks that of another. Exactly one of Request and Find is set.
type RemoteRequest struct {
	Number   uint64         // the asking loop's own
	Loop     int            // of the asking node, echoed
	Observed kv.Timestamp   // the newest that the asking node has observed
	Request  *kv.Request    // a Prepare, a Stage, a Resolve or an Outcome
	Find     kv.PartitionID // instead: who has this partition? Loop 0 answers WrongPartition, with the descriptor that the core knows
	Key      kv.Key         // with Find: or rather the one that has this key, which was split off
}

// RemoteResponse answers the RemoteRequest of the same Number. Exactly one of Response and Err is set.
type RemoteResponse struct {
	Number   uint64
	Loop     int
	Observed kv.Timestamp // the newest that the answering node has observed; Response has it, too
	Response *kv.Response
	Err      *kv.Error
}

// outboundRequests are what the partitions of this loop ask others. Each is one attempt: it looks for the leader, over
// a few nodes if it must, and then it has the answer or is given up; the partition asks again if it wants to.
//
// Invariants: a number is used for one message only, so no answer is taken for that to another
// question, or given twice; what a term asked is not answered in another one (A5).
type outboundRequests struct {
	loop      *loop
	core      *coreReplica
	locator   *coreLocator
	followers *followerReads
	seq       uint64                       // begins with the incarnation: an answer to an earlier life is nobody's
	byNumber  map[uint64]*outboundRequest  // under way; never iterated
	awaited   map[kv.NodeID]int            // of those, which somebody waits for, by node: all but Resolves
	list      []*outboundRequest           // in the order of asking; ended ones have no rep
	failed    []*outboundRequest           // to be answered at the next tick: an answer must not come while the partition asks
	leaders   map[kv.PartitionID]kv.NodeID // as far as answers have said
	answered  func(r *replica, token uint64, resp *kv.Response, err *kv.Error)
}

type outboundRequest struct {
	rep    *replica // that asks; nil: the request has ended
	term   kv.Term  // in which it leads
	token  uint64
	read   *followerRead // for which a replica asks that need not lead; token is the number of the question
	at     kv.Instant    // when it was asked
	until  kv.Instant    // when it is given up
	req    *kv.Request
	number uint64
	node   kv.NodeID // that was asked last
	find   bool      // that one was asked where the partition is
	heard  bool      // that one answered heartbeats when it was asked
	moved  kv.Key    // an anchor that was split off its partition, and is looked for
	hops   int
	err    *kv.Error // why it has failed
}

const (
	outboundMax     = 1 << 14                 // under way at once
	outboundTimeout = kv.Instant(time.Second) // for all hops together, of a small one; above leaderWaitMax, so that a replica without a leader can say so
	hopsMax         = 3                       // beyond the node asked first: the core, a replica, the leader
	leadersMax      = 1 << 12                 // hints kept
	// deferFrom is from how many requests on, whose answers somebody waits for from a node, a Resolve to that node is
	// deferred: each of them is followed by more messages. At the latest it goes at the next slow tick. Whoever finds
	// its lock before that asks what became of the transaction.
	deferFrom = 3
)

// send asks the leader of another partition.
func (c *outboundRequests) send(r *replica, token uint64, to kv.PartitionID, req *kv.Request) {
	c.loop.activate(r)
	r.usedAt = c.loop.now // who asks again and again is ticked
	q := *req
	q.Partition = to
	c.begin(&outboundRequest{rep: r, term: r.term, token: token, at: c.loop.now, req: &q})
}

// sendForFollower asks an anchor for a read at a replica that does not lead.
func (c *outboundRequests) sendForFollower(f *followerRead, i int, req *kv.Request) {
	c.begin(&outboundRequest{rep: f.rep, token: uint64(i), read: f, at: c.loop.now, req: req})
}

func (c *outboundRequests) begin(x *outboundRequest) {
	to := x.req.Partition
	x.until = (x.at + outboundTimeout).Add(replication.ExtraTimeout(partition.ValueBytes(x.req.Prepare)) + c.loop.groups.Slack())
	if len(c.byNumber)+len(c.failed) >= outboundMax {
		c.fail(x, outboundError(kv.Unavailable, to, "%d calls of this node are under way, the most that may", outboundMax))
		return
	}
	if len(c.list) >= 2*outboundMax {
		c.removeEnded()
	}
	c.list = append(c.list, x)
	node, find := c.pickTarget(to)
	c.dispatch(x, node, find)
}

// idle reports whether nothing is under way, or was of late.
func (c *outboundRequests) idle() bool { return len(c.list)+len(c.failed) == 0 }

func outboundError(k kv.Kind, p kv.PartitionID, format string, args ...any) *kv.Error {
	e := kv.Errorf(k, "partition %d could not be asked: %s: try again", p, kv.Errorf(k, format, args...).Message)
	e.Partition = p
	return e
}

// whereIs is the node to ask for a partition: its leader as far as it is known here, or else a replica, or else
// (find) the core's leader, which knows the replicas. 0: nobody is known.
func (c *outboundRequests) pickTarget(p kv.PartitionID) (node kv.NodeID, find bool) {
	if r := c.loop.replicas[p]; r != nil {
		if to := r.group.LeaderNode(); to != 0 && !r.group.Leads() {
			return to, false
		}
		return c.loop.id.Node, false // it leads, or waits there until somebody does
	}
	if to := c.leaders[p]; to != 0 && !c.loop.groups.Silent(to, p) {
		return to, false
	}
	if d, ok := c.core.descriptor(p); ok {
		return c.voterOf(d, 0), false
	}
	return c.locator.leader(), true
}

// ledHere reports whether this node leads a partition, as far as is known without asking. What other loops lead is known
// from their last answer.
func (c *outboundRequests) ledHere(p kv.PartitionID) bool {
	if r := c.loop.replicas[p]; r != nil {
		return r.leading
	}
	return c.leaders[p] == c.loop.id.Node
}

// voterOf is a voter of a partition: this node, or any; a silent one only if all are. It is not the one excepted; 0: there is none.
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
	if heard := slices.DeleteFunc(slices.Clone(nodes), silent); len(heard) > 0 {
		nodes = heard
	}
	return nodes[c.loop.rng.IntN(len(nodes))]
}

// dispatch sends the question, under a number of its own, to a node.
func (c *outboundRequests) dispatch(x *outboundRequest, node kv.NodeID, find bool) {
	if node == 0 {
		c.fail(x, outboundError(kv.Unavailable, x.req.Partition, "no node is known that could say who leads it"))
		return
	}
	c.seq++
	x.number, x.node, x.find, x.heard = c.seq, node, find, !c.loop.groups.Silent(node, x.req.Partition)
	c.add(x)
	m := &RemoteRequest{Number: x.number, Loop: c.loop.id.Loop, Observed: c.loop.observed, Request: x.req}
	if find {
		m.Request, m.Find, m.Key = nil, x.req.Partition, x.moved
	}
	if q := x.req.Resolve; q != nil && q.Commit != 0 && c.awaited[node] >= deferFrom {
		c.loop.sendDeferred(node, Message{RemoteRequest: m})
		return
	}
	c.loop.send(node, Message{RemoteRequest: m})
}

func (c *outboundRequests) add(x *outboundRequest) {
	c.byNumber[x.number] = x
	if x.req.Resolve == nil {
		c.awaited[x.node]++
	}
}

// remove comes before x.req is forgotten.
func (c *outboundRequests) remove(x *outboundRequest) {
	if c.byNumber[x.number] == nil {
		return
	}
	delete(c.byNumber, x.number)
	if x.req.Resolve != nil {
		return
	}
	if c.awaited[x.node]--; c.awaited[x.node] == 0 {
		delete(c.awaited, x.node)
	}
}

// fail has a request answered at the next tick; if too many wait for that already, never.
func (c *outboundRequests) fail(x *outboundRequest, err *kv.Error) {
	c.remove(x)
	if len(c.failed) >= outboundMax {
		x.rep = nil
		return
	}
	x.err = err
	c.failed = append(c.failed, x)
}

// end answers a request, if the term that asked it still lasts.
func (c *outboundRequests) end(x *outboundRequest, resp *kv.Response, err *kv.Error) {
	r := x.rep
	c.remove(x)
	x.rep, x.req = nil, nil
	switch {
	case r == nil:
	case x.read != nil:
		c.followers.answered(x.read, int(x.token), resp, err)
	case r.leading && r.term == x.term:
		c.loop.activate(r)
		c.answered(r, x.token, resp, err)
	}
}

// answered brings a partition the answer.
func answered(r *replica, token uint64, resp *kv.Response, err *kv.Error) {
	r.timestamped.Answered(token, resp, err)
}

// forget drops what a replica asked; a term that ended wants no answers.
func (c *outboundRequests) forget(r *replica) {
	for _, list := range [][]*outboundRequest{c.list, c.failed} {
		for _, x := range list {
			if x.rep == r && x.read == nil {
				c.remove(x)
				x.rep, x.req = nil, nil
			}
		}
	}
}

// peerLost gives up what a node was asked.
func (c *outboundRequests) peerLost(node kv.NodeID) {
	c.giveUp("the connection to node %d broke", func(x *outboundRequest) bool { return x.node == node })
}

// giveUp ends the requests under way whose node will not answer. why has a verb for that node.
func (c *outboundRequests) giveUp(why string, match func(*outboundRequest) bool) {
	var gone []*outboundRequest
	for _, x := range c.list {
		if x.rep != nil && x.err == nil && match(x) {
			gone = append(gone, x)
		}
	}
	for _, x := range gone {
		if x.rep == nil {
			continue // the answer to one before it ended this one's term
		}
		p := x.req.Partition
		c.forgetLeader(p, x.node)
		c.end(x, nil, outboundError(kv.Unavailable, p, why, x.node))
	}
}

// fellSilent reports whether the node of a request has stopped answering heartbeats since it was asked: another leader is elected
// just then. One that was silent before has the whole time, since it was asked for want of a better one.
func (c *outboundRequests) fellSilent(x *outboundRequest) bool {
	return x.heard && c.loop.groups.Silent(x.node, x.req.Partition)
}

// tick answers what has failed, and gives up what waits too long.
func (c *outboundRequests) tick() {
	failed := c.failed
	c.failed = nil
	for _, x := range failed {
		c.end(x, nil, x.err)
	}
	c.giveUp("node %d has fallen silent", c.fellSilent)
	var large []*outboundRequest // that have more time than those behind them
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
			c.end(x, nil, outboundError(kv.Timeout, p, "node %d has not answered for %s", x.node, time.Duration(x.until-x.at)))
		}
	}
	if len(large) > 0 {
		c.list = append(large, c.list...)
	}
	if len(c.list) > 2*len(c.byNumber) {
		c.removeEnded()
	}
}

// tidy takes those that have ended out of the list.
func (c *outboundRequests) removeEnded() {
	c.list = slices.DeleteFunc(c.list, func(x *outboundRequest) bool { return x.rep == nil })
}

// receive takes an answer, or asks another node.
func (c *outboundRequests) receive(from kv.NodeID, d *RemoteResponse) {
	c.loop.observe(d.Observed)
	x := c.byNumber[d.Number]
	if x == nil || x.node != from || d.Loop != c.loop.id.Loop {
		return // answered, given up, or of an earlier life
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
	node, find, err := c.next(x, d.Err)
	switch {
	case err != nil:
		c.end(x, nil, err)
	case x.hops == hopsMax:
		c.end(x, nil, outboundError(kv.Unavailable, p, "%d nodes were asked, and none leads it", hopsMax+1))
	default:
		x.hops++
		c.remove(x)
		c.dispatch(x, node, find)
	}
}

// next is whom to ask after an error, or else the error that ends the request. WrongPartition ends it if the
// keys are not there, or if the core knows no such partition.
func (c *outboundRequests) next(x *outboundRequest, e *kv.Error) (node kv.NodeID, find bool, err *kv.Error) {
	p := x.req.Partition
	switch {
	case e.Kind == kv.NotLeader && (e.Leader == 0 || e.Leader == x.node):
		c.forgetLeader(p, x.node)
		return 0, false, outboundError(kv.Unavailable, p, "node %d does not know who leads it", x.node)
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
			except := x.node
			if x.find {
				except = 0
			}
			if node = c.voterOf(d, except); node == 0 {
				err = outboundError(kv.Unavailable, p, "no node is known that has a replica")
			}
			return node, false, err
		}
	}
	if x.find {
		return 0, false, e
	}
	if node, find = c.pickTarget(p); node == 0 {
		err = outboundError(kv.Unavailable, p, "no node is known that could say who leads it")
	}
	return node, find, err
}

// followAnchor sends the question for an outcome to the partition that has its anchor after a split, under a term that is
// nobody's. The answer is final: nothing undecided was split off (rule X9). Ids only grow on that way, so it ends.
func (c *outboundRequests) followAnchor(x *outboundRequest, e *kv.Error) (node kv.NodeID, find bool, err *kv.Error) {
	q := *x.req.Outcome
	for _, d := range e.Descriptors {
		if d != nil && d.Partition > x.req.Partition && d.Span.Contains(q.Anchor) {
			q.Term = 0
			x.req, x.moved, x.hops = &kv.Request{Partition: d.Partition, Outcome: &q}, nil, 0
			return cmp.Or(c.leaders[d.Partition], c.voterOf(d, 0)), false, nil
		}
	}
	if x.moved != nil {
		return 0, false, outboundError(kv.Unavailable, x.req.Partition, "it was split, and the core does not know that yet")
	}
	x.moved, x.hops = q.Anchor, 0
	return c.locator.leader(), true, nil
}

// learn notes who leads a partition; when there are too many notes, all are thrown away.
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
		{"requests to other partitions", int64(len(c.byNumber)), outboundMax, 0},
		{"requests to other partitions that have failed", int64(len(c.failed)), outboundMax, 0},
	}
}
