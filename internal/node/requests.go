package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// requests routes the requests of clients and of other partitions' leaders to this loop's replicas.
// Each request gets exactly one response.
type requests struct {
	loop      *loop
	damage    *damage
	health    *health
	core      *coreReplica
	admin     *admin
	inbound   *inboundRequests
	outbound  *outboundRequests
	followers *followerReads
	clients   *clientTimestamps
	locator   *coreLocator
	throttle  *throttle
	space     *space
	retention *retention
	waiting   []*replica // replicas that have requests waiting for a leader
}

// route passes a request to the replica of its partition, or rejects it. prepared may be nil.
func (q *requests) route(id RequestID, req *kv.Request, prepared *revision.Prepared) {
	if r := q.loop.replicas[req.Partition]; r == nil || !r.leading || !q.throttle.delay(r, id, req) {
		q.dispatch(id, req, prepared)
	}
}

// dispatch routes a request that has passed the throttle.
func (q *requests) dispatch(id RequestID, req *kv.Request, prepared *revision.Prepared) {
	r := q.loop.replicas[req.Partition]
	switch {
	case req.IsTimestampRequest():
		q.clients.admit(id, req, q.locator.leader())
	case r == nil || r.server == nil:
		q.reply(id, nil, q.wrongPartition(req.Partition))
	// A suspension may concern only this replica, so another leader may be able to serve.
	case q.damage.suspended.refuses(r, req) && q.ledElsewhere(r.group):
		q.reply(id, nil, notLeader(r.group))
	case q.damage.suspended.refuses(r, req):
		q.reply(id, nil, errSuspended(req.Partition))
	case q.health.draining && !r.leading:
		q.reply(id, nil, notLeader(r.group))
	case r.leading && q.health.full() && req.NeedsDiskSpace():
		q.reply(id, nil, kv.Errorf(kv.DiskFull,
			"the disk of %s on node %d, which leads partition %d, is full",
			q.loop.cfg.DataDir, q.loop.id.Node, req.Partition).
			WithRemedy("; nothing was written; free some space there"))
	case r.leading:
		q.serve(r, id, req, prepared)
	case req.Revisioned != nil && req.Revisioned.Local:
		q.followers.serveRevisioned(r, id, req)
	case q.followers.tryServe(r, id, req):
	default:
		q.wait(r, waitingRequest{id: id, req: req})
	}
}

func (q *requests) serve(r *replica, id RequestID, req *kv.Request, prepared *revision.Prepared) {
	if err := q.space.admit(r.group, req); err != nil {
		q.reply(id, nil, err)
		return
	}
	if err := q.outbound.admit(r, req); err != nil {
		q.reply(id, nil, err)
		return
	}
	if err := q.loop.admitLifetimes(req); err != nil {
		q.reply(id, nil, err)
		return
	}
	if r.timestamped != nil && r.group.Descriptor().Keyspace == q.retention.expiry &&
		q.loop.id.Version() >= kv.VersionSafeDefaults {
		r.timestamped.Retire()
	}
	q.loop.activate(r)
	r.usedAt = q.loop.now
	r.demand.request(req)
	if x := r.split; x != nil && x.phase == splitSampling {
		x.sample.add(req, q.loop.rng)
	}
	if req.IsCommitStep() {
		// 0 would mean that there was no write, and the loop may not have observed a timestamp yet.
		r.wrote = max(r.wrote, q.loop.observed, 1)
	}
	if r.revisioned != nil {
		r.revisioned.Request(id, req, prepared)
		return
	}
	r.timestamped.Request(id, req)
}

func (q *requests) reply(id RequestID, resp *kv.Response, err *kv.Error) {
	if resp != nil {
		resp.Observed = q.loop.observed
	}
	if id&InboundRequest != 0 {
		q.inbound.reply(id, resp, err)
		return
	}
	q.loop.out.Replies = append(q.loop.out.Replies, Reply{ID: id, Response: resp, Err: err})
}

// wait queues a request until the replica becomes the leader. The request is rejected as soon as
// another replica is known to lead, unless that leader is overdue. The sender would then fail to
// reach the leader, and would still be backing off when the election ends (L89).
func (q *requests) wait(r *replica, w waitingRequest) {
	g := r.group
	if q.ledElsewhere(g) || r.waiting.len() >= w.priority().Limit(waitingMax) {
		q.refuse(w, notLeader(g))
		return
	}
	g.Wanted()
	w.at = q.loop.now
	if r.waiting.len() == 0 {
		q.waiting = append(q.waiting, r)
	}
	r.waiting.add(w)
}

// ledElsewhere reports whether a request for the group should be sent to another node.
func (q *requests) ledElsewhere(g *replication.Group) bool {
	return g.LeaderNode() != 0 && !g.Leads() && !q.loop.groups.Overdue(g.LeaderNode())
}

// leaderWaitMax is how long a request waits for a leader to be elected, apart from the election's two
// round trips. It then fails, and the sender can try another node.
const leaderWaitMax = kv.Instant(500 * time.Millisecond)

// tick fails the requests that have waited too long for a leader, and redirects those whose overdue
// leader has resumed.
func (q *requests) tick() {
	list := q.waiting
	oldest := q.loop.now - leaderWaitMax.Add(2*q.loop.groups.Farthest())
	q.waiting = nil
	for _, r := range list {
		if r.waiting.len() > 0 && q.ledElsewhere(r.group) {
			q.rejectWaiting(r)
		}
		for _, w := range r.waiting.takeOlderThan(oldest) {
			q.refuse(w, leaderless(r))
		}
		if r.waiting.len() > 0 {
			q.waiting = append(q.waiting, r)
		}
	}
}

func leaderless(r *replica) *kv.Error {
	p := r.group.Partition()
	e := kv.Errorf(kv.Unavailable,
		"partition %d has no leader: an election is in progress or most replicas are unreachable", p).
		WithRemedy("; the request had no effect; try again, or run kvcli status for details")
	e.Partition = p
	return e
}

// rejectWaiting rejects the requests that were waiting for this replica to become the leader.
func (q *requests) rejectWaiting(r *replica) {
	for _, w := range r.waiting.takeAll() {
		q.refuse(w, notLeader(r.group))
	}
}

func (q *requests) refuse(w waitingRequest, err *kv.Error) {
	if w.admin != nil {
		q.admin.reply(w.id, nil, err)
		return
	}
	q.reply(w.id, nil, err)
}

func notLeader(g *replication.Group) *kv.Error {
	e := kv.Errorf(kv.NotLeader, "partition %d is led by node %d, not by this node", g.Partition(), g.LeaderNode())
	if g.LeaderNode() == 0 {
		e = kv.Errorf(kv.NotLeader, "partition %d has no known leader at the moment", g.Partition()).
			WithRemedy("; try again")
	}
	e.Leader = g.LeaderNode()
	e.Term = g.Term()
	e.Partition = g.Partition()
	return e
}

func (q *requests) wrongPartition(p kv.PartitionID) *kv.Error {
	if s := q.damage.of(p); s != nil {
		e := kv.Errorf(kv.Unavailable,
			"the replica of partition %d on node %d is damaged and stays stopped; "+
				"it will be replaced from its peers or, if it is the only replica, must be restored manually; "+
				"run kvcli status for details",
			p, q.loop.id.Node)
		e.Partition = p
		return e
	}
	if q.damage.awaited(p) {
		e := kv.Errorf(kv.Unavailable,
			"node %d is still creating its replica of partition %d", q.loop.id.Node, p).
			WithRemedy("; retry immediately")
		e.Partition = p
		return e
	}
	e := kv.Errorf(kv.WrongPartition, "this node holds no replica of partition %d; refresh the partition map", p)
	e.Partition = p
	if d, ok := q.core.descriptor(p); ok {
		e.Descriptors = []*kv.Descriptor{d}
	}
	return e
}

// cancel forgets a request whose caller is no longer waiting.
func (q *requests) cancel(id RequestID, p kv.PartitionID) {
	q.followers.cancel(id)
	q.throttle.cancel(id)
	q.clients.waiting.cancel(id)
	if p == 0 {
		for _, r := range q.waiting {
			r.waiting.cancel(id)
		}
		q.core.cancel(id)
		return
	}
	r := q.loop.replicas[p]
	if r == nil {
		return
	}
	r.waiting.cancel(id)
	if r.leading && r.server != nil {
		r.server.Cancel(id)
	}
}
