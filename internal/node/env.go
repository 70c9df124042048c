package node

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/replication"
)

// env implements replication.Env for the node's Raft groups.
type env struct{ n *Node }

func (e env) Now() kv.Instant    { return e.n.loop.now }
func (e env) Rand(m int64) int64 { return e.n.loop.rng.Int64N(max(m, 1)) }

func (e env) Send(to kv.NodeID, f replication.Frame) {
	e.n.loop.send(to, Message{Raft: &f, Observed: e.n.loop.observed})
}

func (e env) SendHeartbeat(to kv.NodeID, h replication.Heartbeat) {
	e.n.loop.send(to, Message{Heartbeat: &h})
}

func (e env) SendHeartbeatAck(to kv.NodeID, a replication.HeartbeatAck) {
	e.n.loop.send(to, Message{Ack: &a})
}

// SendInquiry is not gated on the cluster version: an inquiry stores nothing, and a link drops it if
// the peer does not know the message.
func (e env) SendInquiry(to kv.NodeID, q replication.Inquiry) {
	e.n.loop.send(to, Message{Inquiry: &q})
}

func (e env) SendInquiryResponse(to kv.NodeID, q replication.Inquiry) {
	e.n.loop.send(to, Message{InquiryResponse: &q})
}

// SendHealth sends a health report.
func (e env) SendHealth(to kv.NodeID, h replication.Health) {
	e.n.space.report(&h)
	h.Pressure = e.n.throttle.engines[e.n.loop.id.Node]
	e.n.loop.send(to, Message{Health: &h})
}

func (e env) Append(a *replication.Append) {
	e.n.loop.out.Appends = append(e.n.loop.out.Appends, a)
	e.n.maintenance.log.wrote(a)
}

func (e env) Apply(g *replication.Group, es []*raftpb.Entry, cs []*raftpb.ConfState, done replication.Responses) {
	e.n.applies.committed(g, es, cs, done)
}

func (e env) SendSnapshot(g *replication.Group, to kv.ReplicaID, m *raftpb.Message) {
	e.n.lifecycle.snapshots.send(g, to, m)
}

func (e env) Install(g *replication.Group, s *raftpb.Snapshot) { e.n.lifecycle.snapshots.install(g, s) }
func (e env) Changed(g *replication.Group)                     { e.n.leading.terms.changed(g) }

func (e env) Confirmed(g *replication.Group, round uint64) {
	e.n.reads.leader.leadershipConfirmed(e.n.loop.replicas[g.Partition()], round)
}

func (e env) ReadEntry(p wal.Position, out *wal.Entry) error { return e.n.loop.cfg.ReadEntry(p, out) }
func (e env) Faulty(g *replication.Group, err error)         { e.n.lifecycle.damage.stop(g, err) }

// partitionSink carries out the side effects of the node's partition leaders.
type partitionSink struct{ n *Node }

func (s partitionSink) Farthest() time.Duration { return s.n.loop.groups.Farthest() }

func (s partitionSink) Now() kv.Instant        { return s.n.loop.now }
func (s partitionSink) Observed() kv.Timestamp { return s.n.loop.observed }

func (s partitionSink) RequestTimestamp(p *partition.Partition, token uint64) {
	s.n.timestamps.add(s.n.loop.replicas[p.ID()], token)
}

func (s partitionSink) Read(t *view.Task) { s.n.reads.leader.read(t) }

func (s partitionSink) Reply(id RequestID, resp *kv.Response, err *kv.Error) {
	s.n.requests.reply(id, resp, err)
}

func (s partitionSink) Call(p *partition.Partition, token uint64, to kv.PartitionID, req *kv.Request) {
	s.n.remote.outbound.send(s.n.loop.replicas[p.ID()], token, to, req)
}

func (s partitionSink) Leads(p kv.PartitionID) bool { return s.n.remote.outbound.ledHere(p) }

func (s partitionSink) Closed(p *partition.Partition, _ kv.Timestamp) {
	s.n.closed.sender.closedBy(s.n.loop.replicas[p.ID()])
}

func (s partitionSink) Propose(p *partition.Partition)  { s.propose(p.ID()) }
func (s partitionSink) ApplyNow(p *partition.Partition) { s.applyNow(p.ID()) }

func (s partitionSink) propose(p kv.PartitionID) {
	if r := s.n.loop.replicas[p]; r != nil {
		s.n.leading.proposer.queue(r)
		s.n.loop.activate(r)
	}
}

func (s partitionSink) applyNow(p kv.PartitionID) {
	if r := s.n.loop.replicas[p]; r != nil {
		s.n.applies.release(r)
	}
}

// revisionSink carries out the side effects of the leaders of revisioned keyspaces.
type revisionSink struct{ partitionSink }

func (s revisionSink) Propose(p *revision.Partition)  { s.propose(p.ID()) }
func (s revisionSink) ApplyNow(p *revision.Partition) { s.applyNow(p.ID()) }
func (s revisionSink) Observed() kv.Timestamp         { return s.n.loop.estimatedNow() }
func (s revisionSink) Rand() uint64                   { return s.n.loop.rng.Uint64() }

func (s revisionSink) FollowersAhead(p *revision.Partition) bool {
	return s.n.loop.groups.FollowersAhead(p.ID())
}

// coreSink carries out the side effects of the core's state machine.
type coreSink struct{ n *Node }

func (s coreSink) Propose(cmd []byte) {
	s.n.core.replica.queue(cmd)
	if r := s.n.loop.replicas[kv.SystemPartition]; r != nil {
		s.n.leading.proposer.queue(r)
	}
}

func (s coreSink) Order(to kv.NodeID, o core.Order) { s.n.loop.send(to, Message{Order: &o}) }
func (s coreSink) Retain(to kv.NodeID, r core.Retain) {
	s.n.loop.send(to, Message{Retain: &r})
}

func (s coreSink) Advance(to kv.NodeID, a core.Advance) { s.n.loop.send(to, Message{Advance: &a}) }

func (s coreSink) Grant(to kv.NodeID, g core.TimestampGrant) { s.n.core.replica.sendTimestamps(to, g) }

func (s coreSink) Reply(id core.RequestID, resp *kv.AdminResponse, err *kv.Error) {
	s.n.admin.reply(RequestID(id), resp, err)
}
