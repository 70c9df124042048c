package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/wal"
)

// assemble initializes the components and wires them together. Sequence numbers and epochs start
// with the incarnation in their upper bits, so they exceed all values that the node used before a
// restart.
func (n *Node) assemble() {
	l, first := &n.loop, n.loop.id.Incarnation<<32
	replica, locator, reports := &n.core.replica, &n.core.locator, &n.core.reports
	closing, closed := &n.closed.sender, &n.closed.receiver
	leads, follows := &n.reads.leader, &n.reads.follower
	out, in := &n.remote.outbound, &n.remote.inbound

	n.health = health{loop: l}
	n.space = space{loop: l, retention: &n.retention, rooms: map[kv.NodeID]room{}, least: unlimitedRoom}
	*replica = coreReplica{loop: l, locator: locator, health: &n.health, reads: leads}
	*locator = coreLocator{loop: l, timestamps: &n.timestamps}
	*reports = coreReports{loop: l, logOnly: &n.lifecycle.creations.logOnly, damage: &n.lifecycle.damage, locator: locator, health: &n.health, load: &n.core.load, findings: &n.core.findings}
	n.core.load = loadReports{loop: l, locator: locator, timestamps: &n.timestamps}
	n.core.orders = coreOrders{loop: l, merges: &n.lifecycle.merges, splits: &n.leading.splits, changes: &n.leading.changes, creations: &n.lifecycle.creations, tombstones: &n.lifecycle.tombstones, damage: &n.lifecycle.damage}
	n.timestamps = timestampRequests{loop: l, locator: locator, closedSender: closing, clients: &n.clientTimestamps}
	n.clientTimestamps = clientTimestamps{loop: l, requests: &n.requests}
	*closing = closedSender{loop: l, proposer: &n.leading.proposer, timestamps: &n.timestamps, epoch: first}
	*closed = closedReceiver{loop: l, sources: map[closedLoop]*closedSource{}, partitions: map[kv.PartitionID]*closedPartition{}}

	n.requests = requests{loop: l, damage: &n.lifecycle.damage, health: &n.health, core: replica, admin: &n.admin, inbound: in, followers: follows, clients: &n.clientTimestamps, locator: locator, throttle: &n.throttle, space: &n.space}
	n.throttle = throttle{loop: l, requests: &n.requests, space: &n.space, log: &n.maintenance.log, snapshots: &n.lifecycle.snapshots, engines: map[kv.NodeID]int{}}
	n.admin = admin{
		loop: l, health: &n.health, core: replica, locator: locator, requests: &n.requests, load: &n.core.load,
		checks: &n.maintenance.checks, changes: &n.leading.changes, creations: &n.lifecycle.creations, closedSender: closing, closedReceiver: closed,
	}
	*out = outboundRequests{
		loop: l, core: replica, locator: locator, followers: follows, deliver: deliverToLeader, seq: first,
		byNumber: map[uint64]*outboundRequest{}, awaited: map[kv.NodeID]int{}, leaders: map[kv.PartitionID]kv.NodeID{},
	}
	*in = inboundRequests{loop: l, core: replica, locator: locator, requests: &n.requests, open: map[RequestID]inboundRequest{}}
	*leads = leaderReads{
		loop: l, applies: &n.applies, core: replica, requests: &n.requests, followers: follows, damage: &n.lifecycle.damage,
		unconfirmed: map[uint64]*indexRead{},
	}
	*follows = followerReads{loop: l, closedReceiver: closed, outbound: out, requests: &n.requests, open: map[RequestID]*followerRead{}}

	n.applies = applies{
		loop: l, reads: leads, reports: reports, splits: &n.leading.splits, sizes: &n.maintenance.sizes,
		leaderships: &n.leading.terms, tombstones: &n.lifecycle.tombstones, damage: &n.lifecycle.damage, merges: &n.lifecycle.merges,
	}
	n.maintenance.assemble(n)
	n.leading.assemble(n)
	n.lifecycle.assemble(n)
}

func (x *leading) assemble(n *Node) {
	l := &n.loop
	x.terms = leaderships{
		loop: l, admin: &n.admin, requests: &n.requests, reports: &n.core.reports, changes: &x.changes,
		reads: &n.reads.leader, outbound: &n.remote.outbound, timestamps: &n.timestamps, closedSender: &n.closed.sender,
		followers: &n.reads.follower, snapshots: &n.lifecycle.snapshots, closedReceiver: &n.closed.receiver,
	}
	x.splits = splits{loop: l, sizes: &n.maintenance.sizes}
	x.changes = replicaChanges{loop: l, admin: &n.admin, locator: &n.core.locator, reports: &n.core.reports, snapshots: &n.lifecycle.snapshots}
}

func (x *lifecycle) assemble(n *Node) {
	l := &n.loop
	x.creations = creations{
		loop: l, core: &n.core.replica, health: &n.health, reports: &n.core.reports, sizes: &n.maintenance.sizes,
		applies: &n.applies, tombstones: &x.tombstones, damage: &x.damage, merges: &x.merges, sink: partitionSink{n},
		creating: map[kv.PartitionID]*creation{}, resetting: map[kv.PartitionID]*resetting{}, stopped: map[kv.PartitionID]*wal.View{},
	}
	x.tombstones = tombstones{
		loop: l, locator: &n.core.locator, applies: &n.applies, creations: &x.creations,
		leaderships: &n.leading.terms, log: &n.maintenance.log,
		newest: map[kv.PartitionID]kv.ReplicaID{},
	}
	x.damage = damage{
		loop: l, health: &n.health, creations: &x.creations, tombstones: &x.tombstones,
		leaderships: &n.leading.terms, missing: map[kv.PartitionID]missing{}, outvoted: map[string]bool{},
	}
	x.snapshots = snapshots{loop: l, sizes: &n.maintenance.sizes, applies: &n.applies, damage: &x.damage, merges: &x.merges}
	x.merges = merges{
		loop: l, locator: &n.core.locator, splits: &n.leading.splits, leaderships: &n.leading.terms, applies: &n.applies,
		creations: &x.creations, tombstones: &x.tombstones, damage: &x.damage, log: &n.maintenance.log,
	}
}

func (m *maintenance) assemble(n *Node) {
	l := &n.loop
	m.sizes = sizes{loop: l, reports: &n.core.reports, retention: &n.retention}
	m.garbage = garbageCollection{loop: l, sizes: &m.sizes, retention: &n.retention}
	m.log = logTruncation{loop: l, creations: &n.lifecycle.creations, tombstones: &n.lifecycle.tombstones, health: &n.health, space: &n.space}
	m.checks = checks{loop: l, admin: &n.admin, comparisons: &m.comparisons}
	m.comparisons = comparisons{loop: l, locator: &n.core.locator}
}
