package node

import (
	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/wal"
)

// The events. Each begins with the node's own clock; a turn of the loop is any number of
// events and then one Flush, which returns what they caused. Nothing else enters a node.
//
//	Tick(now, wallMillis)              every 10 ms
//	Request(now, id, *kv.Request)      from a client
//	Admin(now, id, *kv.AdminRequest)
//	Cancel(now, id, partition)         nobody waits for id any more
//	Receive(now, from, Message)        from another node (or from itself)
//	PeerLost(now, node)                the stream to a node broke, or dropped something
//	Stored(now, []*replication.Append, [][]wal.Position)
//	Applied(now, []*Apply)             in the order of the effects
//	ReadDone(now, []*Read)             those that the world could not answer itself
//	SnapshotReceived(now, from, *Snapshot)
//	SnapshotSent(now, partition, replica, ok)
//	DigestDone(now, *DigestTask)
//	Collected(now, *CollectTask)
//	Flushed(now, []Flushed)            what an engine flush made durable, of all loops' replicas
//	DiskTimes(now, delay.Times)        how long the log's writes take, before each Tick (L83)
//	DiskSlow(now, slow)                the log takes no writes at all (L9)
//	DiskFull(now, full)                the log finds no space
//	EngineFull(now, full)              the engine finds no space
//	Damaged(now, partition, error)     the engine cannot read a replica
//	Marked(now, Versions)              what Effects.Versions asked for is durable
//	InUse(now, thousandths)            of the CPUs, every half a second or so
//	DiskSpace(now, kv.DiskSpace)       every second or so
//	Planned(now, *core.PlanTask)
//	Flush(now) *Effects
//
// Of a node with several loops:
//
//	LoopStalled(now, stalled)          to loop 0: another loop does not turn (L9)
//	CoreLeader(now, CoreLeader)        to the others: what loop 0's Effects.Core said
//	Observe(now, timestamp)            the newest that another loop has observed
//	LogGrew(now, segment)              the newest segment of the log, when there is a new one
//	LogRoom(now, free)                 what is free on its disk then
//
// The world hands a message to the loop that Message.Loop names, an admin request to that of
// AdminLoop, a client's request to that of its partition; PeerLost, DiskSlow, DiskFull and Drain concern all loops.

// Request is a client's request.
func (n *Node) Request(now kv.Instant, id RequestID, req *kv.Request) {
	n.at(now)
	n.requests.route(id, req)
}

// Admin is an administrator's request.
func (n *Node) Admin(now kv.Instant, id RequestID, req *kv.AdminRequest) {
	n.at(now)
	n.admin.handle(id, req)
}

// Cancel says that nobody waits for the request any more: a deadline passed, or a caller went
// away, with all that it asked for. p is the partition that the request named; 0 for an
// administrator's, which may wait in the core or for any replica.
func (n *Node) Cancel(now kv.Instant, id RequestID, p kv.PartitionID) {
	n.at(now)
	n.requests.cancel(id, p)
}

// Receive is a message from another node, or from this one.
func (n *Node) Receive(now kv.Instant, from kv.NodeID, m Message) {
	n.at(now)
	switch {
	case m.Raft != nil:
		n.loop.observe(m.Observed)
		n.lifecycle.damage.lookForMissing(m.Raft)
		n.loop.groups.Receive(from, *m.Raft)
	case m.Heartbeat != nil:
		n.loop.groups.Heartbeat(from, *m.Heartbeat)
	case m.Ack != nil:
		n.loop.groups.HeartbeatAck(from, *m.Ack)
	case m.Health != nil:
		n.loop.groups.PeerHealth(from, *m.Health)
		n.health.space.reported(from, m.Health)
	case m.ClockQuery != nil:
		n.core.replica.machine.ClockQuery(n.loop.now, from, *m.ClockQuery)
	case m.ClockReply != nil:
		n.core.replica.clockReplied(from, m.ClockReply)
	case m.Draw != nil:
		n.core.replica.draw(from, m.Draw)
	case m.Grant != nil:
		n.draws.granted(from, m.Grant)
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
		n.maintenance.garbage.retention.update(m.Retain)
	case m.Ability != nil:
		n.core.replica.machine.Ability(from, *m.Ability)
	case m.Advance != nil:
		n.loop.advanceVersion(m.Advance)
	case m.LoadReport != nil:
		n.core.replica.machine.LoadReport(from, m.LoadReport)
	case m.Findings != nil:
		n.core.replica.machine.Findings(from, m.Findings)
	case m.Transactions != nil:
		n.core.replica.machine.TransactionReport(from, m.Transactions)
	case m.LeaderMoved != nil:
		n.core.replica.machine.LeaderMoved(*m.LeaderMoved)
	case m.SplitDeclined != nil:
		n.core.replica.machine.SplitDeclined(from, *m.SplitDeclined)
	case m.Birth != nil && from == n.loop.id.Node:
		n.lifecycle.creations.birth(m.Birth)
	}
}

// PeerLost says that the stream to a node broke, or that something was dropped from it.
func (n *Node) PeerLost(now kv.Instant, node kv.NodeID) {
	n.at(now)
	n.loop.groups.PeerLost(node)
	n.maintenance.checks.peerLost(node)
	if node == n.core.locator.leader() {
		n.draws.retry()
	}
	n.remote.outbound.peerLost(node)
	n.closed.sender.peerLost(node)
}

// Stored takes back log writes, in the order in which they were given out.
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
			n.lifecycle.creations.markStored(a, pos[i])
		}
	}
}

// Applied takes back the effects that were run, in order.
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
		case applyFlush:
			n.lifecycle.tombstones.write(a.state)
		case applyInstall:
			n.lifecycle.snapshots.installed(a)
		case applyDestroy:
			n.lifecycle.tombstones.destroyed(a)
		default:
			n.applies.applied(a)
		}
	}
}

// ReadDone takes back evaluations, serving reads whose lease did not hold any more, and those that found damage.
func (n *Node) ReadDone(now kv.Instant, reads []*Read) {
	n.at(now)
	for _, x := range reads {
		n.reads.leader.done(x)
	}
}

// SnapshotSent says how the streaming of a snapshot ended.
func (n *Node) SnapshotSent(now kv.Instant, p kv.PartitionID, to kv.ReplicaID, ok bool) {
	n.at(now)
	if g := n.loop.groups.Group(p); g != nil {
		n.lifecycle.snapshots.sent(g, to, ok)
	}
}

// SnapshotReceived is a whole and verified snapshot for a replica of this node.
func (n *Node) SnapshotReceived(now kv.Instant, from kv.NodeID, s *Snapshot) {
	n.at(now)
	n.lifecycle.snapshots.receive(from, s)
}

// DigestDone takes back a sum over a replica.
func (n *Node) DigestDone(now kv.Instant, t *DigestTask) {
	n.at(now)
	if t.err != nil {
		n.lifecycle.damage.stopIfDamaged(t.digest.Partition, t.err)
		return
	}
	n.maintenance.checks.send(t.digest)
}

// Collected takes back one step of a collection, or a measurement.
func (n *Node) Collected(now kv.Instant, t *CollectTask) {
	n.at(now)
	r := n.loop.replicas[t.partition]
	if r != t.rep {
		return
	}
	if t.middle != nil {
		n.leading.splits.measured(t.middle, t.err)
		return
	}
	if t.measure {
		n.maintenance.sizes.measured(r, t)
		return
	}
	if n.maintenance.garbage.collected(r, t) {
		n.lifecycle.damage.stopIfDamaged(t.partition, t.err)
	}
}

// Flushed says how far each replica's state is durable in the engine: the log may be cut up
// to there and no further (rule 51).
func (n *Node) Flushed(now kv.Instant, flushed []Flushed) {
	n.at(now)
	n.maintenance.log.flushed(flushed)
}

// LogGrew says which segment of the log is the newest: a loop that writes nothing must know, to
// write what it still needs forward (rule S5).
func (n *Node) LogGrew(now kv.Instant, segment uint64) {
	n.at(now)
	n.maintenance.log.grew(segment)
}

// LogRoom says how many bytes are free on the log's disk.
func (n *Node) LogRoom(now kv.Instant, free int64) {
	n.at(now)
	n.maintenance.log.setRoom(free)
}

// DiskFull says that the disk of the log is full, or is no more: commits are refused where
// this node leads, until another one does.
func (n *Node) DiskFull(now kv.Instant, full bool) {
	n.at(now)
	n.health.logFull = full
}

// EngineFull says that the engine's disk is full, or is no more. What is applied waits for space, so this
// node gives its leaderships away, and refuses commits until it has.
func (n *Node) EngineFull(now kv.Instant, full bool) {
	n.at(now)
	n.health.engineFull = full
	n.loop.groups.DiskSlow(n.health.slow || full)
}

// DiskTimes passes in how long the writes of the log have lately taken (L83).
func (n *Node) DiskTimes(now kv.Instant, t delay.Times) {
	n.at(now)
	n.loop.groups.DiskTimes(t)
}

// DiskSlow reports that the log takes no writes at all, or that it does again (L9).
func (n *Node) DiskSlow(now kv.Instant, slow bool) {
	n.at(now)
	n.health.slow = slow
	n.loop.groups.DiskSlow(slow || n.health.engineFull)
}

// Damaged says that the engine cannot read what it holds of a replica: it stops for good, as one whose log is
// damaged does (rule 56), and is replaced from its peers.
func (n *Node) Damaged(now kv.Instant, p kv.PartitionID, err error) {
	n.at(now)
	n.lifecycle.damage.stopIfDamaged(p, err)
}

// Drain makes the node give away what it leads, and take no new leaderships' requests. It
// reports how many partitions it still leads.
func (n *Node) Drain(now kv.Instant) int {
	n.at(now)
	n.health.draining = true
	return n.leading.terms.handOver()
}

// Marked says what the store says of versions now, durably.
func (n *Node) Marked(now kv.Instant, v Versions) {
	n.at(now)
	n.loop.id.Versions = n.loop.id.Join(v)
}

// InUse says how much was in use since the last time, in thousandths: of the CPUs that the process may use, or of the one
// that this loop can, whichever is more. Unless the world says so, leaders do not move for their load.
func (n *Node) InUse(now kv.Instant, thousandths int) {
	n.at(now)
	n.core.load.inUse(thousandths)
}

// DiskSpace says how much room the disk of the engine has.
func (n *Node) DiskSpace(now kv.Instant, d kv.DiskSpace) {
	n.at(now)
	n.core.load.disk = d
}

// Planned takes back a plan of the core.
func (n *Node) Planned(now kv.Instant, t *core.PlanTask) {
	n.at(now)
	n.core.replica.machine.Planned(t)
}

// CoreLeader says to a loop other than 0 who leads the core.
func (n *Node) CoreLeader(now kv.Instant, l CoreLeader) {
	n.at(now)
	n.core.locator.set(l)
}

// Observe brings the newest timestamp that another loop of this node has observed.
func (n *Node) Observe(now kv.Instant, t kv.Timestamp) {
	n.at(now)
	n.loop.observe(t)
}

// LoopStalled says that another loop of this node does not turn, or that all do again (L9).
func (n *Node) LoopStalled(now kv.Instant, stalled bool) {
	n.at(now)
	n.loop.groups.LoopStalled(stalled)
}
