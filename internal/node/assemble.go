package node

import (
	"cmp"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// assemble initializes the components and wires them together.
func (n *Node) assemble() {
	n.assembleExpiries()
	n.assembleRequests()
	n.assembleReads()
	n.assembleRemote()
	n.assembleCore()
	n.assembleLeading()
	n.assembleLifecycle()
	n.assembleMaintenance()
}

// firstSequence returns the value from which sequence numbers and epochs start. It has the
// incarnation in its upper bits, so it exceeds all values that the node used before a restart.
func (n *Node) firstSequence() uint64 { return n.loop.id.Incarnation << 32 }

func (n *Node) assembleExpiries() {
	n.expiries = expiries{loop: &n.loop, locator: &n.core.locator}
	n.expiries.shared.BytesMax = cmp.Or(n.loop.cfg.ScheduleBytesMax, scheduleBytesDefault)
	n.loop.cfg.Partition.Expiries = &n.expiries.shared
}

func (n *Node) assembleRequests() {
	n.requests = requests{
		loop:      &n.loop,
		damage:    &n.lifecycle.damage,
		health:    &n.health,
		core:      &n.core.replica,
		admin:     &n.admin,
		inbound:   &n.remote.inbound,
		outbound:  &n.remote.outbound,
		followers: &n.reads.follower,
		clients:   &n.clientTimestamps,
		retention: &n.retention,
		locator:   &n.core.locator,
		throttle:  &n.throttle,
		space:     &n.space,
	}
	n.throttle = throttle{
		loop:      &n.loop,
		requests:  &n.requests,
		space:     &n.space,
		log:       &n.maintenance.log,
		snapshots: &n.lifecycle.snapshots,
		engines:   map[kv.NodeID]int{},
	}
	n.space = space{loop: &n.loop, retention: &n.retention, rooms: map[kv.NodeID]room{}, least: unlimitedRoom}
	n.health = health{loop: &n.loop}
	n.admin = admin{
		loop:           &n.loop,
		health:         &n.health,
		core:           &n.core.replica,
		locator:        &n.core.locator,
		requests:       &n.requests,
		reads:          &n.reads.leader,
		load:           &n.core.load,
		checks:         &n.maintenance.checks,
		changes:        &n.leading.changes,
		creations:      &n.lifecycle.creations,
		closedSender:   &n.closed.sender,
		closedReceiver: &n.closed.receiver,
	}
}

func (n *Node) assembleReads() {
	n.reads.leader = leaderReads{
		loop:      &n.loop,
		requests:  &n.requests,
		followers: &n.reads.follower,
		damage:    &n.lifecycle.damage,
	}
	n.reads.follower = followerReads{
		loop:           &n.loop,
		closedReceiver: &n.closed.receiver,
		outbound:       &n.remote.outbound,
		requests:       &n.requests,
		open:           map[RequestID]*followerRead{},
	}
	n.closed.sender = closedSender{
		loop:       &n.loop,
		proposer:   &n.leading.proposer,
		timestamps: &n.timestamps,
		epoch:      n.firstSequence(),
	}
	n.closed.receiver = closedReceiver{
		loop:       &n.loop,
		sources:    map[closedLoop]*closedSource{},
		partitions: map[kv.PartitionID]*closedPartition{},
	}
}

func (n *Node) assembleRemote() {
	n.remote.outbound = outboundRequests{
		loop:      &n.loop,
		core:      &n.core.replica,
		locator:   &n.core.locator,
		followers: &n.reads.follower,
		deliver:   deliverToLeader,
		seq:       n.firstSequence(),
		byNumber:  map[uint64]*outboundRequest{},
		slots:     newSlots(cmp.Or(n.loop.cfg.RemoteRequestsMax, outboundMax)),
		awaited:   map[kv.NodeID]int{},
		leaders:   map[kv.PartitionID]kv.NodeID{},
	}
	n.remote.inbound = inboundRequests{
		loop:     &n.loop,
		core:     &n.core.replica,
		locator:  &n.core.locator,
		requests: &n.requests,
		open:     map[RequestID]inboundRequest{},
		steps:    map[commitStep]RequestID{},
		slots:    newSlots(cmp.Or(n.loop.cfg.RemoteRequestsMax, inboundMax)),
	}
}

func (n *Node) assembleCore() {
	n.core.replica = coreReplica{loop: &n.loop, locator: &n.core.locator, health: &n.health, reads: &n.reads.leader}
	n.core.locator = coreLocator{loop: &n.loop, timestamps: &n.timestamps}
	n.core.reports = coreReports{
		loop:      &n.loop,
		creations: &n.lifecycle.creations,
		damage:    &n.lifecycle.damage,
		locator:   &n.core.locator,
		health:    &n.health,
		load:      &n.core.load,
		problems:  &n.core.problems,
	}
	n.core.load = loadReports{loop: &n.loop, locator: &n.core.locator, timestamps: &n.timestamps}
	n.core.orders = coreOrders{
		loop:       &n.loop,
		merges:     &n.lifecycle.merges,
		splits:     &n.leading.splits,
		changes:    &n.leading.changes,
		creations:  &n.lifecycle.creations,
		tombstones: &n.lifecycle.tombstones,
		damage:     &n.lifecycle.damage,
	}
	n.timestamps = timestampRequests{
		loop:         &n.loop,
		locator:      &n.core.locator,
		closedSender: &n.closed.sender,
		clients:      &n.clientTimestamps,
	}
	n.clientTimestamps = clientTimestamps{loop: &n.loop, requests: &n.requests}
}

func (n *Node) assembleLeading() {
	n.leading.terms = leaderships{
		expiries:       &n.expiries,
		loop:           &n.loop,
		admin:          &n.admin,
		requests:       &n.requests,
		reports:        &n.core.reports,
		changes:        &n.leading.changes,
		reads:          &n.reads.leader,
		outbound:       &n.remote.outbound,
		timestamps:     &n.timestamps,
		closedSender:   &n.closed.sender,
		followers:      &n.reads.follower,
		snapshots:      &n.lifecycle.snapshots,
		closedReceiver: &n.closed.receiver,
	}
	n.leading.splits = splits{loop: &n.loop, sizes: &n.maintenance.sizes}
	n.leading.changes = replicaChanges{
		loop:      &n.loop,
		admin:     &n.admin,
		locator:   &n.core.locator,
		reports:   &n.core.reports,
		snapshots: &n.lifecycle.snapshots,
	}
	n.applies = applies{
		expiries:    &n.expiries,
		loop:        &n.loop,
		reports:     &n.core.reports,
		splits:      &n.leading.splits,
		sizes:       &n.maintenance.sizes,
		leaderships: &n.leading.terms,
		tombstones:  &n.lifecycle.tombstones,
		damage:      &n.lifecycle.damage,
		merges:      &n.lifecycle.merges,
	}
}

func (n *Node) assembleLifecycle() {
	n.lifecycle.creations = creations{
		loop:       &n.loop,
		core:       &n.core.replica,
		health:     &n.health,
		reports:    &n.core.reports,
		sizes:      &n.maintenance.sizes,
		applies:    &n.applies,
		tombstones: &n.lifecycle.tombstones,
		damage:     &n.lifecycle.damage,
		merges:     &n.lifecycle.merges,
		sink:       partitionSink{n},
		creating:   map[kv.PartitionID]*creation{},
		resetting:  map[kv.PartitionID]*resetting{},
		stopped:    map[kv.PartitionID]*wal.View{},
	}
	n.lifecycle.tombstones = tombstones{
		loop:        &n.loop,
		locator:     &n.core.locator,
		applies:     &n.applies,
		creations:   &n.lifecycle.creations,
		leaderships: &n.leading.terms,
		log:         &n.maintenance.log,
		newest:      map[kv.PartitionID]kv.ReplicaID{},
	}
	n.lifecycle.damage = damage{
		loop:        &n.loop,
		health:      &n.health,
		creations:   &n.lifecycle.creations,
		tombstones:  &n.lifecycle.tombstones,
		leaderships: &n.leading.terms,
		locator:     &n.core.locator,
		missing:     map[kv.PartitionID]missing{},
		outvoted:    map[string]bool{},
	}
	n.lifecycle.snapshots = snapshots{
		loop:    &n.loop,
		sizes:   &n.maintenance.sizes,
		applies: &n.applies,
		damage:  &n.lifecycle.damage,
		merges:  &n.lifecycle.merges,
	}
	n.lifecycle.merges = merges{
		loop:        &n.loop,
		locator:     &n.core.locator,
		splits:      &n.leading.splits,
		leaderships: &n.leading.terms,
		applies:     &n.applies,
		creations:   &n.lifecycle.creations,
		tombstones:  &n.lifecycle.tombstones,
		damage:      &n.lifecycle.damage,
		log:         &n.maintenance.log,
	}
}

func (n *Node) assembleMaintenance() {
	n.maintenance.sizes = sizes{loop: &n.loop, reports: &n.core.reports, retention: &n.retention}
	n.maintenance.garbage = garbageCollection{loop: &n.loop, sizes: &n.maintenance.sizes, retention: &n.retention}
	n.maintenance.log = logTruncation{
		loop:       &n.loop,
		creations:  &n.lifecycle.creations,
		tombstones: &n.lifecycle.tombstones,
		health:     &n.health,
		space:      &n.space,
	}
	n.maintenance.checks = checks{
		loop: &n.loop, admin: &n.admin, comparisons: &n.maintenance.comparisons, core: &n.core.replica,
	}
	n.maintenance.comparisons = comparisons{loop: &n.loop, locator: &n.core.locator}
}
