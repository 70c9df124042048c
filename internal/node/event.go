package node

import (
	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// The events below are the inputs of a Node. Each takes the node's monotonic clock as its first
// argument. An event-loop iteration is any number of events followed by one Flush, which returns
// their effects.
//
//	Tick(now, wallMillis)              every 10 ms
//	Request(now, id, req, prepared)    a client request
//	Admin(now, id, *kv.AdminRequest)   an admin request
//	Cancel(now, id, partition)         the caller no longer waits for request id
//	Receive(now, from, Message)        a message from another node or from this one
//	PeerLost(now, node)                the connection to a node broke or dropped a message
//	LossyLinks(now, nodes)             the peers to which packets are lost; goes to all loops
//	Stored(now, []*replication.Append, [][]wal.Position)
//	Applied(now, []*Apply)             in the order of the effects
//	ReadDone(now, []*Read)             reads that the host could not reply to directly
//	SnapshotReceived(now, from, *Snapshot)
//	SnapshotSent(now, partition, replica, ok)
//	DigestDone(now, *DigestTask)
//	Collected(now, *CollectTask)
//	Flushed(now, []Flushed)            an engine flush completed; covers all loops' replicas
//	DiskTimes(now, delay.Times)        the log's write latencies, before each Tick (L83)
//	DiskSlow(now, slow)                the log accepts no writes at all (L9)
//	DiskFull(now, full)                the log is out of space
//	EngineFull(now, full)              the engine is out of space
//	Damaged(now, partition, error)     the engine cannot read a replica
//	Marked(now, Versions)              Effects.Versions is now durable
//	InUse(now, thousandths)            CPU utilization, about twice per second
//	DiskSpace(now, kv.DiskSpace)       about once per second
//	LeasesEnded(now, []kv.LeaseID)     see Effects.Expiry; goes to all loops
//	Planned(now, *core.PlanTask)
//	Flush(now) *Effects
//
// A node with several event loops has these additional events:
//
//	LoopStalled(now, stalled)          to loop 0: another loop is stalled (L9)
//	CoreLeader(now, CoreLeader)        to the other loops: loop 0's Effects.Core
//	Observe(now, timestamp)            the newest timestamp observed by another loop
//	LogGrew(now, segment)              the log has started a new segment
//	LogRoom(now, free)                 free space on the log's disk at that time
//
// The host delivers a message to the loop given by Message.Loop, an admin request to the loop given
// by AdminLoop, and a client request to the loop of its partition. PeerLost, DiskSlow, DiskFull and
// Drain go to all loops.

// Request handles a client request. prepared is the result of revision.Prepare for req, or nil.
func (n *Node) Request(now kv.Instant, id RequestID, req *kv.Request, prepared *revision.Prepared) {
	n.at(now)
	n.requests.route(id, req, prepared)
}

// Admin handles an admin request.
func (n *Node) Admin(now kv.Instant, id RequestID, req *kv.AdminRequest) {
	n.at(now)
	n.admin.handle(id, req)
}

// Cancel notifies the node that the caller no longer waits for a request, because its deadline
// passed or the caller disconnected. p is the request's partition. It is 0 for an admin request,
// which may be waiting in the core or at any replica.
func (n *Node) Cancel(now kv.Instant, id RequestID, p kv.PartitionID) {
	n.at(now)
	n.requests.cancel(id, p)
}

// Receive handles a message from another node or from this node.
func (n *Node) Receive(now kv.Instant, from kv.NodeID, m Message) {
	n.at(now)
	switch {
	case n.lifecycle.damage.contradicted:
	case m.Raft != nil:
		n.loop.observe(m.Observed)
		n.lifecycle.damage.lookForMissing(m.Raft)
		n.loop.groups.Receive(from, *m.Raft)
	case m.Heartbeat != nil:
		n.loop.groups.Heartbeat(from, *m.Heartbeat)
		n.core.replica.machine.Heartbeat(from, m.Heartbeat.Incarnation, n.loop.cfg.Replication.SupportDuration)
	case m.Ack != nil:
		n.loop.groups.HeartbeatAck(from, *m.Ack)
	case m.Inquiry != nil:
		n.loop.groups.Inquiry(from, *m.Inquiry)
	case m.InquiryResponse != nil:
		n.loop.groups.InquiryResponse(from, *m.InquiryResponse)
	case m.Health != nil:
		n.loop.groups.PeerHealth(from, *m.Health)
		n.space.reported(from, m.Health)
		n.throttle.reported(from, m.Health.Pressure)
		n.core.replica.machine.WritePending(from, m.Health.Disk.Pending)
	case m.TimeQuery != nil:
		n.core.replica.handleTimeQuery(from)
	case m.Time != nil:
		n.expiries.receive(m.Time)
	case m.ClockQuery != nil:
		n.core.replica.machine.ClockQuery(n.loop.now, from, *m.ClockQuery)
	case m.ClockReply != nil:
		n.core.replica.clockReplied(from, m.ClockReply)
	case m.TimestampRequest != nil:
		n.core.replica.handleTimestampRequest(from, m.TimestampRequest)
	case m.TimestampGrant != nil:
		n.timestamps.receive(from, m.TimestampGrant)
	case m.Report != nil:
		n.core.replica.reported(from, m.Report)
	case m.Order != nil:
		n.core.orders.receive(from, m.Order)
	case m.OrderDone != nil:
		n.core.replica.orderDone(from, m.OrderDone)
	case m.CoreHint != nil:
		n.core.locator.hint(from, m.CoreHint)
	case m.Registry != nil:
		n.core.locator.registry(from, m.Registry)
	case m.Digest != nil:
		n.maintenance.checks.receive(from, m.Digest)
	case m.RemoteRequest != nil:
		n.remote.inbound.receive(from, m.RemoteRequest)
	case m.RemoteResponse != nil:
		n.remote.outbound.receive(from, m.RemoteResponse)
	case m.Closed != nil:
		n.closed.receiver.receive(from, m.Closed)
	case m.ClosedGap != nil:
		n.closed.sender.missed(from, m.ClosedGap)
	case m.Retain != nil:
		n.retention.update(m.Retain)
		n.lifecycle.damage.suspend(m.Retain)
		n.core.reports.responded(from)
	case m.VersionReport != nil:
		n.core.replica.machine.ReportVersions(from, *m.VersionReport)
	case m.Advance != nil:
		n.advanceVersion(from, *m.Advance)
	case m.LoadReport != nil:
		n.core.replica.machine.LoadReport(from, m.LoadReport)
	case m.Checksum != nil:
		n.core.replica.machine.Checksum(from, m.Checksum)
		n.maintenance.checks.receiveChecksum(from, m.Checksum)
	case m.ProblemReport != nil:
		n.core.replica.handleProblemReport(from, m.ProblemReport)
	case m.Transactions != nil:
		n.core.replica.machine.TransactionReport(from, m.Transactions)
	case m.LeaderMoved != nil:
		n.core.replica.machine.LeaderMoved(*m.LeaderMoved)
	case m.SplitDeclined != nil:
		n.core.replica.machine.SplitDeclined(from, *m.SplitDeclined)
	case m.Frozen != nil:
		n.core.replica.machine.Frozen(from, *m.Frozen)
	case m.NewReplica != nil && from == n.loop.id.Node:
		n.lifecycle.creations.startNewReplica(m.NewReplica)
	}
}

// PeerLost notifies the node that the connection to a peer broke or dropped a message.
func (n *Node) PeerLost(now kv.Instant, node kv.NodeID) {
	n.at(now)
	n.loop.groups.PeerLost(node)
	n.maintenance.checks.peerLost(node)
	if node == n.core.locator.leader() {
		n.timestamps.retry()
	}
	n.remote.outbound.peerLost(node)
	n.closed.sender.peerLost(node)
}

// Stored reports completed log writes, in the order in which they were emitted.
func (n *Node) Stored(now kv.Instant, appends []*replication.Append, pos [][]wal.Position) {
	n.at(now)
	for i, a := range appends {
		if len(pos[i]) > 0 {
			n.maintenance.log.grew(pos[i][len(pos[i])-1].Segment)
		}
		switch {
		case !a.IsMark():
			n.loop.groups.Stored(a, pos[i])
		case a.Log.Mark.Kind == wal.MarkTombstone:
			n.lifecycle.tombstones.stored(a, pos[i])
		default:
			n.lifecycle.creations.recordStored(a, pos[i])
		}
	}
}

// Applied reports completed applies, in the order in which they were emitted.
func (n *Node) Applied(now kv.Instant, applies []*Apply) {
	n.at(now)
	for _, a := range applies {
		switch a.kind {
		case applyClaim:
			n.lifecycle.creations.claimed(a)
		case applyCreate:
			n.lifecycle.creations.created(a.state)
		case applyAdopt:
			n.lifecycle.creations.adopted(a)
		case applyRetire:
			n.lifecycle.merges.retired(*a.convert)
		case applyMerge:
			n.lifecycle.merges.converted(a)
		case applyFlush:
			n.lifecycle.tombstones.write(a.state)
		case applySuspend:
		case applyOutvote:
			n.lifecycle.damage.stopReplica(a.Partition(), a.state.Replica, errOutvoted())
		case applyInstall:
			n.lifecycle.snapshots.installed(a)
		case applyDestroy:
			n.lifecycle.tombstones.destroyed(a)
		default:
			n.applies.applied(a)
		}
	}
}

// ReadDone reports completed reads that the host could not reply to directly, such as reads that a
// leader needs to evaluate a write, reads whose lease had expired, and reads that found damage.
// now must have been read after they completed, because it decides whether a lease held (rule K4).
func (n *Node) ReadDone(now kv.Instant, reads []*Read) {
	n.at(now)
	for _, x := range reads {
		n.reads.leader.done(x)
	}
}

// SnapshotSent reports whether an outgoing snapshot transfer succeeded.
func (n *Node) SnapshotSent(now kv.Instant, p kv.PartitionID, to kv.ReplicaID, ok bool) {
	n.at(now)
	if g := n.loop.groups.Group(p); g != nil {
		n.lifecycle.snapshots.sent(g, to, ok)
	}
}

// SnapshotReceived delivers a complete, verified snapshot for a replica on this node.
func (n *Node) SnapshotReceived(now kv.Instant, from kv.NodeID, s *Snapshot) {
	n.at(now)
	if n.lifecycle.damage.contradicted {
		n.loop.out.Discards = append(n.loop.out.Discards, s)
		return
	}
	n.lifecycle.snapshots.receive(from, s)
}

// DigestDone reports a completed replica checksum.
func (n *Node) DigestDone(now kv.Instant, t *DigestTask) {
	n.at(now)
	if t.err != nil {
		n.lifecycle.damage.stopReplica(t.digest.Partition, t.digest.Replica, t.err)
	}
	if core.IsComparison(t.digest.Check) {
		n.maintenance.comparisons.done(t)
	} else if t.err == nil {
		n.maintenance.checks.send(t.digest)
	}
}

// Collected reports a completed CollectTask.
func (n *Node) Collected(now kv.Instant, t *CollectTask) {
	n.at(now)
	r := n.loop.replicas[t.partition]
	if r != t.rep {
		return
	}
	if t.middle != nil {
		n.leading.splits.middleFound(t.middle, t.err)
		return
	}
	if t.probe != nil {
		n.maintenance.sizes.probed(r, t)
		return
	}
	n.maintenance.sizes.stepped(r, t)
	if t.err != nil && t.pass.collecting { // a mere count must not stop what may be the only replica
		n.lifecycle.damage.stopIfDamaged(t.partition, t.err)
	}
}

// Flushed reports the applied index of each replica that is now durable in the engine. The log may
// be truncated up to that index and no further (rule 51).
func (n *Node) Flushed(now kv.Instant, flushed []Flushed) {
	n.at(now)
	n.maintenance.log.flushed(flushed)
}

// LogGrew reports the newest log segment. A loop that writes nothing needs it to decide when to
// rewrite its live records, so that old segments can be deleted (rule S5).
func (n *Node) LogGrew(now kv.Instant, segment uint64) {
	n.at(now)
	n.maintenance.log.grew(segment)
}

// LogRoom reports the number of free bytes on the log's disk.
func (n *Node) LogRoom(now kv.Instant, free int64) {
	n.at(now)
	n.maintenance.log.setRoom(free)
}

// DiskFull reports whether the log's disk is full. While it is, the partitions that this node leads
// reject writes, until another node takes over.
func (n *Node) DiskFull(now kv.Instant, full bool) {
	n.at(now)
	n.health.logFull = full
}

// EngineFull reports whether the engine's disk is full. Applies wait for free space, so the node
// transfers its leaderships and rejects writes in the meantime.
func (n *Node) EngineFull(now kv.Instant, full bool) {
	n.at(now)
	n.health.engineFull = full
	n.loop.groups.DiskSlow(n.health.slow || full)
}

// DiskTimes reports the recent write latencies of the log (L83).
func (n *Node) DiskTimes(now kv.Instant, t delay.Times) {
	n.at(now)
	n.loop.groups.DiskTimes(t)
}

// DiskSlow reports whether the log is currently unable to accept any writes (L9).
func (n *Node) DiskSlow(now kv.Instant, slow bool) {
	n.at(now)
	n.health.slow = slow
	n.loop.groups.DiskSlow(slow || n.health.engineFull)
}

// Damaged reports that the engine cannot read a replica's data. The replica stops permanently, like
// a replica with a damaged log (rule 56), and is replaced from its peers.
func (n *Node) Damaged(now kv.Instant, p kv.PartitionID, err error) {
	n.at(now)
	n.lifecycle.damage.stopIfDamaged(p, err)
}

// Drain makes the node transfer its leaderships and reject requests for partitions that it does not
// lead. It returns the number of leaderships that remain to be transferred, including those that
// the node may win in elections that are in progress.
func (n *Node) Drain(now kv.Instant) int {
	n.at(now)
	n.health.draining = true
	return n.loop.groups.Stop()
}

// Marked reports that the versions from Effects.Versions are now durably recorded in the store.
func (n *Node) Marked(now kv.Instant, v Versions) {
	n.at(now)
	n.loop.id.Versions = n.loop.id.Join(v)
}

// InUse reports the CPU utilization since the last call, in thousandths. The value is the higher of
// the process's utilization of its available CPUs and this loop's utilization of one CPU. If the
// host never calls InUse, leaders are not moved to balance load.
func (n *Node) InUse(now kv.Instant, thousandths int) {
	n.at(now)
	n.core.load.inUse(thousandths)
}

// DiskSpace reports the free and total space of the engine's disk.
func (n *Node) DiskSpace(now kv.Instant, d kv.DiskSpace) {
	n.at(now)
	n.core.load.disk = d
}

// Planned reports a completed placement plan to the core.
func (n *Node) Planned(now kv.Instant, t *core.PlanTask) {
	n.at(now)
	n.core.replica.machine.Planned(t)
}

// CoreLeader tells a loop other than loop 0 which node leads the core.
func (n *Node) CoreLeader(now kv.Instant, l CoreLeader) {
	n.at(now)
	n.core.locator.set(l)
}

// Observe reports the newest timestamp that another loop of this node has observed.
func (n *Node) Observe(now kv.Instant, t kv.Timestamp) {
	n.at(now)
	n.loop.observe(t)
}

// LoopStalled reports whether another event loop of this node is stalled (L9).
func (n *Node) LoopStalled(now kv.Instant, stalled bool) {
	n.at(now)
	n.loop.groups.LoopStalled(stalled)
}
