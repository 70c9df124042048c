package node

import (
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// replicaChange moves a partition one replica at a time (L39, L40), driven by its leader:
//
//	learner added ─► the node makes an empty replica ─► it catches up ─► one joint change makes it a voter
//	and the old one a learner ─► the old one is removed, once a majority of the others has that change behind it
//
// Each step looks at what is in force, so that a new leader can begin anywhere: also where one of an earlier version
// stopped, which removes the old voter in the joint change.
type replicaChange struct {
	rep       *replica
	requester changeRequester
	add       kv.NodeID
	remove    kv.NodeID
	joinAt    kv.Instant // when the order to make the replica is sent again
	until     kv.Instant
	has       kv.LogIndex // of the log, the new replica, when last looked at
	outdated  bool        // the log was cut under a copy
}

// replicaChanges are the changes that the leaders here drive.
type replicaChanges struct {
	loop      *loop
	admin     *admin
	locator   *coreLocator
	reports   *coreReports
	snapshots *snapshots
}

// changeRequester is who is answered when a change has ended: an administrator, or the core.
type changeRequester struct {
	request RequestID // 0 = the core
	node    kv.NodeID // that leads the core
}

const (
	changeTimeout = kv.Instant(10 * time.Minute) // without progress: see postpone
	joinInterval  = kv.Instant(500 * time.Millisecond)
	learnerLagMax = 1024 // entries that a learner may lack when it is made a voter
)

// begin begins a change; one at a time.
func (m *replicaChanges) begin(r *replica, by changeRequester, add, remove kv.NodeID) {
	d := r.group.Descriptor()
	_, has := d.ReplicaOn(add)
	_, had := d.ReplicaOn(remove)
	switch {
	case r.change != nil:
		m.report(d.Partition, by, kv.Errorf(kv.Unavailable, "partition %d is changing its replicas already: wait for it to end", d.Partition))
		return
	case by.request == 0 && len(r.group.Conf().VotersOutgoing) > 0:
		return // the core took the voters of two configurations for those of one; it looks again
	case add == 0 && remove == 0 || add == remove:
		m.report(d.Partition, by, kv.Errorf(kv.Invalid, "a change of replicas names a node to add, one to remove, or both, and not the same"))
		return
	case remove != 0 && !had && !has && add == 0, add != 0 && has && remove == 0 && roleOn(d, add) == kv.RoleVoter:
		m.report(d.Partition, by, nil) // it is so already
		return
	}
	m.loop.activate(r)
	r.change = &replicaChange{rep: r, requester: by, add: add, remove: remove, until: m.loop.now + changeTimeout}
	m.tick(r)
}

func roleOn(d *kv.Descriptor, node kv.NodeID) kv.Role {
	r, _ := d.ReplicaOn(node)
	return r.Role
}

func (m *replicaChanges) report(p kv.PartitionID, by changeRequester, err *kv.Error) {
	switch {
	case by.request == 0 && err != nil: // success is seen in the reports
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

// tick does the next step of a change, if there is one to do.
func (m *replicaChanges) tick(r *replica) {
	c := r.change
	if c == nil || !r.leading {
		return
	}
	m.extendDeadline(c)
	if m.loop.now > c.until {
		r.change = nil
		m.report(r.group.Partition(), c.requester, kv.Errorf(kv.Timeout, "partition %d: the new replica on node %d did not catch up in %s", r.group.Partition(), c.add, time.Duration(changeTimeout)))
		return
	}
	d := r.group.Descriptor()
	added, have := d.ReplicaOn(c.add)
	removed, still := d.ReplicaOn(c.remove)
	switch {
	case len(r.group.Conf().VotersOutgoing) > 0: // raft leaves the joint configuration by itself
	case c.add != 0 && !have:
		c.addLearner(d)
	case c.add != 0 && added.Role == kv.RoleLearner:
		m.promote(c, d, added, removed, still)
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

func (c *replicaChange) addLearner(d *kv.Descriptor) {
	next := d.Clone()
	next.Replicas = append(next.Replicas, kv.Replica{ID: d.NextReplica, Node: c.add, Role: kv.RoleLearner})
	next.NextReplica++
	next.Generation++
	next.SortReplicas()
	_ = c.rep.group.ProposeConf(replication.AddLearner(d.NextReplica, next)) // refused: the next tick tries again
}

// promote waits for the learner: its node is sent the order to make the replica until it answers, and
// it must have nearly everything.
func (m *replicaChanges) promote(c *replicaChange, d *kv.Descriptor, added, removed kv.Replica, still bool) {
	ready := false
	c.rep.group.FollowerLogs(func(f replication.FollowerLog) {
		ready = ready || f.Replica == added.ID && f.Streaming && f.Match+learnerLagMax >= c.rep.group.Commit()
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

// swap never takes the vote of the leader itself: it hands over first, and the next leader goes on. A leader that is the
// only voter has to make another one before.
func (c *replicaChange) swap(d *kv.Descriptor, promote kv.ReplicaID, removed kv.Replica) {
	if removed.ID == c.rep.group.Replica() {
		for _, r := range d.Replicas {
			if r.Role == kv.RoleVoter && r.ID != removed.ID && c.rep.group.Transfer(r.ID) == nil {
				return
			}
		}
		if promote == 0 || len(c.rep.group.Conf().Voters) > 1 {
			return
		}
		removed.ID = 0
	}
	next := d.Clone()
	next.Generation++
	_ = c.rep.group.ProposeConf(replication.Swap(promote, removed.ID, next))
}

// postpone gives a change of replicas more time while the new one is sent something, however long that takes: a copy that
// stands still is ended by the world. The core, which would give the change up as well, is sent a word of it.
func (m *replicaChanges) extendDeadline(c *replicaChange) {
	const step = changeTimeout / 20
	if to, ok := c.rep.group.Descriptor().ReplicaOn(c.add); ok && c.rep.group.SnapshotOutdated(to.ID) {
		c.outdated = true // the next copies may come too late as well, and others wait for their turn
	}
	if m.loop.now < c.until-changeTimeout+step || !m.progresses(c) {
		return
	}
	c.until = m.loop.now + changeTimeout
	if to := m.locator.leader(); c.requester.request == 0 && to != 0 {
		m.loop.send(to, Message{OrderDone: &core.OrderDone{Partition: c.rep.group.Partition()}})
	}
}

// progresses reports whether a copy for the new replica is on its way, or it has got more of the log since the last time.
func (m *replicaChanges) progresses(c *replicaChange) bool {
	g := c.rep.group
	to, _ := g.Descriptor().ReplicaOn(c.add)
	had := c.has
	g.FollowerLogs(func(f replication.FollowerLog) {
		if f.Replica == to.ID && f.Streaming {
			c.has = f.Has
		}
	})
	return c.has > had || !c.outdated && g.Copying(to.ID) && !m.snapshots.retryDelayed(g, to.ID)
}
