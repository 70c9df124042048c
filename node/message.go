package node

import (
	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// Message is what nodes say to each other. Exactly one pointer is set. AppendMessage and
// DecodeMessage (wire.go) are its encoding.
type Message struct {
	Heartbeat *replication.Heartbeat
	Ack       *replication.HeartbeatAck
	Raft      *replication.Frame
	// Observed goes with Raft: the newest timestamp that the sender has observed. It was drawn, so whoever is asked to read at it
	// need not prove that by a draw of his own (rule D1).
	Observed       kv.Timestamp
	Draw           *core.Draw
	Grant          *core.Grant
	Report         *core.Report
	Order          *core.Order
	OrderDone      *core.OrderDone
	Digest         *Digest
	CoreHint       *CoreHint
	Registry       *Registry
	RemoteRequest  *RemoteRequest
	RemoteResponse *RemoteResponse
	Closed         *Closed
	ClosedGap      *ClosedGap
	Retain         *core.Retain
	Ability        *core.Ability
	Advance        *core.Advance
	LoadReport     *core.LoadReport
	LeaderMoved    *core.LeaderMoved
	SplitDeclined  *core.SplitDeclined
	Birth          *Birth
	Health         *replication.Health
	Findings       *core.Findings
	ClockQuery     *core.ClockQuery
	ClockReply     *core.ClockReply
	Transactions   *core.TransactionReport
}

// Since is the version of the cluster's language that has the message: it is not sent to who speaks an older one.
func (m *Message) Since() kv.Version {
	if m.Health != nil {
		return kv.VersionHealth
	}
	if m.Retain != nil && hasUpkeep(m.Retain) {
		return kv.VersionUpkeep
	}
	if m.Findings != nil {
		return kv.VersionFindings
	}
	if m.ClockQuery != nil || m.ClockReply != nil {
		return kv.VersionClocks
	}
	if m.Transactions != nil || m.Order != nil && (m.Order.Seal != nil || m.Order.Settle != nil) {
		return kv.VersionSeals
	}
	if m.Ability != nil || m.Advance != nil || m.LoadReport != nil || m.LeaderMoved != nil {
		return 8
	}
	if m.SplitDeclined != nil || m.Birth != nil || m.Order != nil && m.Order.Split != nil || m.RemoteRequest != nil && m.RemoteRequest.Key != nil {
		return kv.VersionSplits
	}
	return kv.VersionOldest
}

// Urgent messages overtake all others on a stream (L8).
func (m *Message) Urgent() bool {
	return m.Heartbeat != nil || m.Ack != nil || m.Health != nil || m.ClockQuery != nil || m.ClockReply != nil
}

// Digest is one replica's sum over its versions at the index of a digest command.
type Digest struct {
	Partition kv.PartitionID
	Check     uint64 // the id of the check; 0: a snapshot carried the replica to Index, and over all commands before it
	Index     kv.LogIndex
	Replica   kv.ReplicaID
	Sum       kv.ReplicaDigest
}
