package node

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// Message is a message between nodes. Exactly one pointer field is set. AppendMessage and
// DecodeMessage (wire.go) encode and decode it.
type Message struct {
	Heartbeat *replication.Heartbeat
	Ack       *replication.HeartbeatAck
	Raft      *replication.Frame
	// Observed accompanies Raft messages. It is the newest timestamp that the sender has observed.
	// The oracle is known to have allocated it, so a node that is asked to read at that timestamp
	// need not verify it with a timestamp request of its own (rule D1).
	Observed         kv.Timestamp
	TimestampRequest *core.TimestampRequest
	TimestampGrant   *core.TimestampGrant
	Report           *core.Report
	Order            *core.Order
	OrderDone        *core.OrderDone
	Digest           *Digest
	CoreHint         *CoreHint
	Registry         *Registry
	RemoteRequest    *RemoteRequest
	RemoteResponse   *RemoteResponse
	Closed           *Closed
	ClosedGap        *ClosedGap
	Retain           *core.Retain
	VersionReport    *core.VersionReport
	Advance          *core.Advance
	LoadReport       *core.LoadReport
	LeaderMoved      *core.LeaderMoved
	SplitDeclined    *core.SplitDeclined
	NewReplica       *NewReplica
	Frozen           *core.FreezeReport
	Health           *replication.Health
	ProblemReport    *core.ProblemReport
	ClockQuery       *core.ClockQuery
	ClockReply       *core.ClockReply
	Transactions     *core.TransactionReport
	Checksum         *core.Checksum
	Progress         *Progress
	TimeQuery        *TimeQuery
	Time             *kv.ClusterTime // the response to a TimeQuery, without Verified and Unverified

	Inquiry, InquiryResponse *replication.Inquiry
}

// Since returns the protocol version that introduced the message, or the floor. The message is not
// sent to peers with an older version.
func (m *Message) Since() kv.Version {
	if m.Inquiry != nil || m.InquiryResponse != nil || m.TimestampRequest != nil && m.TimestampRequest.Epoch != 0 ||
		m.LoadReport != nil && m.LoadReport.Refusing || m.TimeQuery != nil || m.Time != nil {
		return kv.VersionSafeDefaults
	}
	if m.ProblemReport != nil && len(m.ProblemReport.Detours) > 0 || m.Retain != nil && len(m.Retain.Suspended) > 0 ||
		m.Order != nil && m.Order.Floor != 0 || m.Health != nil && m.Health.Loss != (replication.Loss{}) {
		return kv.VersionSafeDefaults
	}
	return kv.VersionFloor
}

// Urgent reports whether the message must overtake all other messages queued on a connection (L8).
func (m *Message) Urgent() bool {
	return m.Heartbeat != nil || m.Ack != nil || m.Health != nil ||
		m.ClockQuery != nil || m.ClockReply != nil || m.Progress != nil
}

// TakesUrgentLane reports whether the message uses the link's second connection, if it has one. Raft's
// heartbeats join the urgent messages there, so that a leader keeps hearing from a follower while
// appends fill a thin link (L8).
func (m *Message) TakesUrgentLane() bool {
	if m.Raft == nil {
		return m.Urgent()
	}
	t := m.Raft.Message.GetType()
	return t == raftpb.MsgHeartbeat || t == raftpb.MsgHeartbeatResp
}

// Digest is one replica's checksum over its versions at the index of a digest command.
type Digest struct {
	Partition kv.PartitionID
	// Check is the ID of the consistency check. If it is 0, the message instead reports that a
	// snapshot advanced the replica to Index, skipping all earlier digest commands.
	Check   uint64
	Index   kv.LogIndex
	Replica kv.ReplicaID
	Sum     kv.ReplicaDigest
}
