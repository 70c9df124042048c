package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// admin handles admin requests for this node and for the partitions that it leads.
type admin struct {
	loop           *loop
	health         *health
	core           *coreReplica
	locator        *coreLocator
	requests       *requests
	reads          *leaderReads
	load           *loadReports
	checks         *checks
	changes        *replicaChanges
	creations      *creations
	closedSender   *closedSender
	closedReceiver *closedReceiver
}

func (a *admin) reply(id RequestID, resp *kv.AdminResponse, err *kv.Error) {
	if resp != nil && resp.Topology != nil {
		resp.Topology.Heard = a.loop.observed
		resp.Topology.Drawn = a.loop.lastDrawn()
		resp.Topology.Farthest = a.loop.groups.Farthest()
		resp.Topology.Version = max(resp.Topology.Version, a.loop.id.Version())
		if resp.Topology.LifetimesFrom != 0 { // the core's state may be ahead of the store's record
			resp.Topology.Version = max(resp.Topology.Version, kv.VersionSafeDefaults)
		}
		resp.Topology.CoreLeader = a.locator.leader()
	}
	a.loop.out.AdminReplies = append(a.loop.out.AdminReplies, AdminReply{ID: id, Response: resp, Err: err})
}

func (a *admin) handle(id RequestID, req *kv.AdminRequest) {
	switch {
	case req.NodeStatus != nil:
		a.reply(id, &kv.AdminResponse{Node: a.status()}, nil)
	case req.MoveLeader != nil:
		a.withLeader(id, req, req.Partition(), a.moveLeader)
	case req.Check != nil:
		a.withLeader(id, req, req.Partition(), a.check)
	case req.ChangeReplicas != nil:
		a.withLeader(id, req, req.Partition(), func(r *replica, id RequestID, req *kv.AdminRequest) {
			change := &core.ReplicaChange{Add: req.ChangeReplicas.Add, Remove: req.ChangeReplicas.Remove}
			a.changes.begin(r, changeRequester{request: id}, change)
		})
	case req.Transactions != nil && !req.Transactions.Lost:
		a.withLeader(id, req, req.Partition(), a.transactions)
	case req.Topology != nil && req.Topology.Local && !req.Topology.Time && a.locator.isMember() &&
		a.core.topology(req.Topology.Keyspace) != nil:
		a.reply(id, &kv.AdminResponse{Topology: a.core.topology(req.Topology.Keyspace)}, nil)
	case req.Policy != nil && req.Policy.Local && a.locator.isMember():
		a.core.admin(id, req)
	case req.Status != nil && *req.Status == kv.StatusQuery{}:
		a.withLeader(id, req, kv.SystemPartition, a.clusterStatus)
	default:
		a.withLeader(id, req, kv.SystemPartition, a.askCore)
	}
}

// askCore passes a request to the core once its leadership is confirmed (L19). A replaced leader
// could otherwise deny that a keyspace exists, or hand out a grant that was revoked.
func (a *admin) askCore(r *replica, id RequestID, req *kv.AdminRequest) {
	if _, leased := r.group.Guard(); leased {
		a.core.admin(id, req)
		return
	}
	a.reads.confirmLeadership(r, unconfirmed{admin: id, then: func(err *kv.Error) {
		if err != nil {
			a.reply(id, nil, err)
			return
		}
		a.core.admin(id, req)
	}})
}

// outageAfter is how long the core must have been leaderless before topology and status requests
// stop waiting for a leader. Several elections would have finished by then, and the callers can
// fall back on stale data.
const outageAfter = kv.Instant(3 * time.Second)

// withLeader runs fn if this node leads partition p. If the partition has no leader, it queues the
// request. Otherwise it responds with an error that names the leader.
func (a *admin) withLeader(
	id RequestID, req *kv.AdminRequest, p kv.PartitionID, fn func(*replica, RequestID, *kv.AdminRequest),
) {
	r := a.loop.replicas[p]
	switch {
	case r == nil && a.creations.isCreating(p):
		a.reply(id, nil, kv.Errorf(kv.Unavailable,
			"this node is still creating its replica of partition %d", p).
			WithRemedy("; retry immediately"))
	case r == nil && p == kv.SystemPartition:
		e := kv.Errorf(kv.NotLeader, "this node holds no replica of the cluster's core; send the request to node %d",
			a.locator.leader())
		e.Leader = a.locator.leader()
		e.Partition = p
		a.reply(id, nil, e)
	case r == nil:
		a.reply(id, nil, a.requests.wrongPartition(p))
	case r.leading:
		fn(r, id, req)
	case (req.Topology != nil || req.Status != nil) && r.group.LeaderNode() == 0 &&
		a.locator.leaderlessFor(outageAfter):
		r.group.Wanted()
		a.reply(id, nil, leaderless(r))
	default:
		a.requests.wait(r, waitingRequest{id: id, admin: req})
	}
}

// clusterStatus responds only while the core's leader has its lease. A leader that has lost its
// majority takes a while to step down, and would report a healthy cluster until then. The round trip
// is allowed for, so that a leader which is too far away for a lease can say so.
func (a *admin) clusterStatus(r *replica, id RequestID, req *kv.AdminRequest) {
	if until := r.group.LeaseUntil(); until <= a.loop.now-kv.Instant(a.loop.groups.Farthest()) || until == 0 {
		a.reply(id, nil, kv.Errorf(kv.Unavailable,
			"the core's leader has lost contact with its majority, or is handing over").
			WithRemedy("; try again"))
		return
	}
	a.askCore(r, id, req)
}

func (a *admin) moveLeader(r *replica, id RequestID, req *kv.AdminRequest) {
	d, to := r.group.Descriptor(), req.MoveLeader.To
	if to == a.loop.id.Node {
		// The administrator wants the leader here, so the balancer must leave it here for a while.
		a.load.moved(d.Partition)
		if req.MoveLeader.Keep {
			r.keptTerm = r.group.Term()
		}
		a.reply(id, &kv.AdminResponse{}, nil)
		return
	}
	var voters []replication.FollowerLog
	r.group.FollowerLogs(func(f replication.FollowerLog) {
		if !f.Learner && (to == 0 || d.NodeOf(f.Replica) == to) {
			voters = append(voters, f)
		}
	})
	slices.SortStableFunc(voters, func(a, b replication.FollowerLog) int { return cmp.Compare(b.Match, a.Match) })
	err := kv.Errorf(kv.Invalid, "partition %d has no voter on node %d that can become its leader", d.Partition, to)
	for _, v := range voters {
		if err = r.group.Transfer(v.Replica); err == nil {
			a.load.moved(d.Partition)
			a.reply(id, &kv.AdminResponse{}, nil)
			return
		}
	}
	a.reply(id, nil, err)
}

func (a *admin) check(r *replica, id RequestID, _ *kv.AdminRequest) { a.checks.begin(r, id) }

func (a *admin) transactions(r *replica, id RequestID, _ *kv.AdminRequest) {
	p := r.group.Partition()
	switch {
	case r.server == nil:
		a.reply(id, nil, kv.Errorf(kv.Invalid,
			"partition %d is the cluster's core, which has no cross-partition transactions", p))
	case r.timestamped == nil:
		// A revisioned keyspace takes no part in distributed transactions. Return an empty list, so
		// that a client that queries all partitions can continue.
		a.reply(id, &kv.AdminResponse{Transactions: &kv.TransactionsAnswer{Partition: p, Node: a.loop.id.Node}}, nil)
	case r.timestamped.Restoring():
		a.reply(id, nil, kv.Errorf(kv.Unavailable, "the leader of partition %d is still loading its locks", p).
			WithRemedy("; retry immediately"))
	default:
		list := &kv.TransactionsAnswer{Partition: p, Node: a.loop.id.Node}
		list.Transactions, list.More = r.timestamped.Transactions(kv.TransactionsMax)
		a.reply(id, &kv.AdminResponse{Transactions: list}, nil)
	}
}

// status returns this event loop's view of the node and its replicas.
func (a *admin) status() *kv.NodeStatus {
	s := &kv.NodeStatus{
		Info:     a.core.self(),
		Faulty:   slices.Clone(a.health.faulty),
		Draining: a.health.draining,
		Heard:    a.loop.observed,
	}
	closed := a.closedSender.byPartition()
	for _, g := range a.loop.groups.Groups() {
		rs := kv.ReplicaStatus{
			Partition: g.Partition(),
			Replica:   g.Replica(),
			Role:      g.Role().String(),
			Term:      g.Term(),
			Leader:    g.LeaderNode(),
			Commit:    g.Commit(),
			Applied:   g.Applied(),
			LastIndex: g.LastIndex(),
			Asleep:    g.Asleep(),
		}
		rs.Closed = closed[g.Partition()]
		if !g.Leads() {
			rs.Closed = a.closedReceiver.closedOn(a.loop.replicas[g.Partition()])
		}
		if roleOn(g.Descriptor(), a.loop.id.Node) == kv.RoleLearner {
			rs.Role = "learner"
		}
		if until := g.LeaseUntil(); until > a.loop.now {
			rs.LeaseLeft = min(time.Duration(until-a.loop.now), a.loop.cfg.Replication.SupportDuration)
		}
		s.Replicas = append(s.Replicas, rs)
	}
	return s
}
