package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// replicaChange is a membership change that adds a replica, removes one, or replaces one with
// another (L39, L40). The partition's leader drives it through these steps:
//
//   - It adds a learner.
//   - The learner's node creates an empty replica, which catches up.
//   - One joint configuration change promotes the learner and demotes the old voter.
//   - The old replica is removed once a majority of the other replicas have that change.
//
// Each step is derived from the current configuration, so a new leader can resume at any point.
// That includes a change started by an earlier release, which removes the old voter in the joint
// change.
type replicaChange struct {
	rep       *replica
	requester changeRequester
	add       kv.NodeID
	remove    kv.NodeID
	learner   bool       // the change ends once the learner is added
	joinAt    kv.Instant // when to resend the order to create the replica
	until     kv.Instant
	lastIndex kv.LogIndex // the new replica's last log index at the last progress check
	outdated  bool        // the log was truncated past a snapshot in flight
}

// unfitTarget is the node of a new replica that has been unable to store it for some time. It
// outlasts the change, so that the core's retries fail at once.
type unfitTarget struct {
	node  kv.NodeID
	since kv.Instant
}

// replicaChanges drives the membership changes of the partitions that this loop leads.
type replicaChanges struct {
	loop      *loop
	admin     *admin
	locator   *coreLocator
	reports   *coreReports
	snapshots *snapshots
}

// changeRequester identifies the recipient of a change's result: an administrator or the core.
type changeRequester struct {
	request RequestID // the admin request; 0 if the core ordered the change
	node    kv.NodeID // node of the core's leader
}

const (
	changeTimeout = kv.Instant(10 * time.Minute) // a change fails after this long without progress
	// unfitMax is how long a change waits for a target that cannot store its replica. It allows for a
	// restart. A longer wait would delay the repair of the partition, which needs the same slot.
	unfitMax      = kv.Instant(10 * time.Second)
	joinInterval  = kv.Instant(500 * time.Millisecond)
	learnerLagMax = 1024 // entries that a learner may be behind when it is promoted
)

// begin starts a membership change. A partition can have only one change in progress.
func (m *replicaChanges) begin(r *replica, by changeRequester, c *core.ReplicaChange) {
	d, add, remove := r.group.Descriptor(), c.Add, c.Remove
	_, has := d.ReplicaOn(add)
	_, had := d.ReplicaOn(remove)
	switch {
	case r.change != nil:
		m.report(d.Partition, by, kv.Errorf(kv.Unavailable,
			"partition %d already has a membership change in progress; wait for it to finish", d.Partition))
		return
	case by.request == 0 && len(r.group.Conf().VotersOutgoing) > 0:
		// The core ordered this during a joint configuration, whose two sets of voters it mistook
		// for one. Ignore the order; the core will plan again.
		return
	case add == 0 && remove == 0 || add == remove:
		m.report(d.Partition, by, kv.Errorf(kv.Invalid,
			"a membership change needs a node to add, a node to remove, or both, and the two must differ"))
		return
	case remove != 0 && !had && !has && add == 0, add != 0 && has && remove == 0 && roleOn(d, add) == kv.RoleVoter:
		m.report(d.Partition, by, nil) // nothing to change
		return
	}
	m.loop.activate(r)
	r.change = &replicaChange{
		rep:       r,
		requester: by,
		add:       add,
		remove:    remove,
		learner:   c.Learner,
		until:     m.loop.now + changeTimeout,
	}
	m.tick(r)
}

func roleOn(d *kv.Descriptor, node kv.NodeID) kv.Role {
	r, _ := d.ReplicaOn(node)
	return r.Role
}

func (m *replicaChanges) report(p kv.PartitionID, by changeRequester, err *kv.Error) {
	switch {
	case by.request == 0 && err != nil:
		// The core learns of a success from the regular reports.
		m.loop.send(by.node, Message{OrderDone: &core.OrderDone{Partition: p, Err: err.Message}})
	case by.request == 0:
	case err != nil:
		m.admin.reply(by.request, nil, err)
	default:
		m.admin.reply(by.request, &kv.AdminResponse{}, nil)
	}
}

func (m *replicaChanges) abandon(c *replicaChange) {
	if c != nil {
		m.report(c.rep.group.Partition(), c.requester, notLeader(c.rep.group))
	}
}

// tick performs the next step of r's membership change, if a step is due.
func (m *replicaChanges) tick(r *replica) {
	c := r.change
	if c == nil || !r.leading {
		return
	}
	m.extendDeadline(c)
	if m.loop.now > c.until {
		r.change = nil
		m.report(r.group.Partition(), c.requester, kv.Errorf(kv.Timeout,
			"partition %d: the new replica on node %d did not catch up in %s",
			r.group.Partition(), c.add, time.Duration(changeTimeout)))
		return
	}
	if m.targetIsUnfit(c) {
		r.change = nil
		m.report(r.group.Partition(), c.requester, kv.Errorf(kv.Unavailable,
			"partition %d: node %d cannot store the new replica, because the leader does not reach it, "+
				"or its disk is full or stalled; repair the node or choose another one",
			r.group.Partition(), c.add))
		return
	}
	d := r.group.Descriptor()
	added, have := d.ReplicaOn(c.add)
	removed, still := d.ReplicaOn(c.remove)
	switch {
	case r.applied.mergingInto != 0: // the merge relies on these members (rule X13)
	case len(r.group.Conf().VotersOutgoing) > 0: // Raft leaves the joint configuration automatically
	case c.add != 0 && !have:
		c.addLearner(d)
	case c.add != 0 && added.Role == kv.RoleLearner && !c.learner:
		m.promote(c, d, added, removed, still)
	// The old voter is demoted first, and removed in the next case.
	case still && removed.Role == kv.RoleVoter:
		c.swap(d, 0, removed)
	case still:
		next := d.Clone()
		next.Generation++
		_ = r.group.ProposeConf(replication.Remove(removed.ID, next))
	default:
		r.change = nil
		m.report(r.group.Partition(), c.requester, nil)
		m.reports.changed(r)
	}
}

// targetIsUnfit reports whether the change has waited too long for a learner whose node cannot store
// it (L117).
func (m *replicaChanges) targetIsUnfit(c *replicaChange) bool {
	g, unfit := c.rep.group, &c.rep.unfit
	switch {
	case c.learner || roleOn(g.Descriptor(), c.add) != kv.RoleLearner:
	case m.loop.groups.Stores(c.add, g.Partition()):
		*unfit = unfitTarget{}
	case unfit.node != c.add:
		*unfit = unfitTarget{c.add, m.loop.now}
	default:
		return m.loop.now >= unfit.since+unfitMax
	}
	return false
}

func (c *replicaChange) addLearner(d *kv.Descriptor) {
	next := d.Clone()
	next.Replicas = append(next.Replicas, kv.Replica{ID: d.NextReplica, Node: c.add, Role: kv.RoleLearner})
	next.NextReplica++
	next.Generation++
	next.SortReplicas()
	_ = c.rep.group.ProposeConf(replication.AddLearner(d.NextReplica, next)) // if rejected, the next tick retries
}

func caughtUp(g *replication.Group, f replication.FollowerLog) bool {
	return f.Streaming && f.Match+learnerLagMax >= g.Commit()
}

// promote promotes the learner once it has nearly caught up. Until then, it periodically resends
// the order to create the replica.
func (m *replicaChanges) promote(c *replicaChange, d *kv.Descriptor, added, removed kv.Replica, still bool) {
	ready := false
	c.rep.group.FollowerLogs(func(f replication.FollowerLog) {
		ready = ready || f.Replica == added.ID && caughtUp(c.rep.group, f)
	})
	if ready {
		if !still || removed.Role == kv.RoleLearner {
			removed.ID = 0
		}
		c.swap(d, added.ID, removed)
		return
	}
	if m.loop.now >= c.joinAt {
		c.joinAt = m.loop.now + joinInterval
		m.loop.send(c.add, Message{Order: &core.Order{Join: &core.JoinOrder{Descriptor: d.Clone(), Replica: added.ID}}})
	}
}

// swap proposes the joint change that promotes a learner and demotes a voter. It never demotes the
// leader itself. The leader transfers leadership first, and the next leader continues the change. A
// leader that is the sole voter first promotes the learner.
func (c *replicaChange) swap(d *kv.Descriptor, promote kv.ReplicaID, removed kv.Replica) {
	if removed.ID == c.rep.group.Replica() {
		for _, r := range d.Replicas {
			if r.Role == kv.RoleVoter && r.ID != removed.ID && c.rep.group.Transfer(r.ID) == nil {
				return
			}
		}
		// No transfer has begun. With other voters, the next tick tries again. A sole voter has
		// nobody to transfer to, so it promotes the learner and stays a voter for now.
		if promote == 0 || len(c.rep.group.Conf().Voters) > 1 {
			return
		}
		removed.ID = 0
	}
	next := d.Clone()
	next.Generation++
	_ = c.rep.group.ProposeConf(replication.Swap(promote, removed.ID, next))
}

// extendDeadline extends the deadline of a change for as long as the new replica is receiving data.
// There is no overall limit, because the host aborts a stalled snapshot transfer. The core is
// notified as well, because it would otherwise abandon the change.
func (m *replicaChanges) extendDeadline(c *replicaChange) {
	const step = changeTimeout / 20
	if to, ok := c.rep.group.Descriptor().ReplicaOn(c.add); ok && c.rep.group.SnapshotOutdated(to.ID) {
		// The log was truncated before the snapshot arrived. Later snapshots may be too slow as
		// well, and other changes are waiting, so stop counting snapshots as progress.
		c.outdated = true
	}
	// until minus changeTimeout is the time of the last extension, so the deadline moves, and the
	// core is told, at most once per step.
	if m.loop.now < c.until-changeTimeout+step || !m.progresses(c) {
		return
	}
	c.until = m.loop.now + changeTimeout
	if to := m.locator.leader(); c.requester.request == 0 && to != 0 {
		m.loop.send(to, Message{OrderDone: &core.OrderDone{Partition: c.rep.group.Partition()}})
	}
}

// progresses reports whether a snapshot is in flight to the new replica, or the replica's log has
// grown since the last call.
func (m *replicaChanges) progresses(c *replicaChange) bool {
	g := c.rep.group
	to, _ := g.Descriptor().ReplicaOn(c.add)
	had := c.lastIndex
	g.FollowerLogs(func(f replication.FollowerLog) {
		if f.Replica == to.ID && f.Streaming {
			c.lastIndex = f.Has
		}
	})
	return c.lastIndex > had || !c.outdated && g.SnapshotPending(to.ID) && !m.snapshots.retryDelayed(g, to.ID)
}
