package replication

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// Frame carries one Raft message between two replicas.
type Frame struct {
	Partition kv.PartitionID
	Message   *raftpb.Message
	// Tag has two meanings. In a response to a leader, it is the epoch under which the sender is
	// bound to that leader at send time and in the message's term, or 0 if the sender is not bound
	// (L13). In a vote request or response, it is the term of the entry at Commit (L76).
	Tag uint64
	// Commit is the sender's commit index. It is set in the same messages as Tag. A leader needs it
	// to decide whether it can sleep (L26), and a candidate to learn of committed configuration
	// changes (L76).
	Commit kv.LogIndex
}

// Env carries out the side effects of a Set. Its methods must not call back into the Set.
type Env interface {
	// Now returns the time of the input being processed.
	Now() kv.Instant
	// Rand returns a number in [0, n) from the node's seeded random source.
	Rand(n int64) int64
	// Send queues a message for a node. Node heartbeats take priority over all other messages (L8).
	Send(to kv.NodeID, f Frame)
	SendHeartbeat(to kv.NodeID, h Heartbeat)
	SendHeartbeatAck(to kv.NodeID, a HeartbeatAck)
	SendInquiry(to kv.NodeID, q Inquiry)
	SendInquiryResponse(to kv.NodeID, q Inquiry)
	SendHealth(to kv.NodeID, h Health)
	// SendSnapshot requests a snapshot transfer to a replica that is too far behind to catch up
	// from the log.
	SendSnapshot(g *Group, to kv.ReplicaID, m *raftpb.Message)
	// Append queues a log write. The Env calls Set.Stored when the write has completed.
	Append(a *Append)
	// Apply passes committed entries to the state machine, in order. The Env calls Set.Applied when
	// they are applied. Configuration changes among the entries are already in effect in Raft.
	// confStates[i] is the configuration that results from entries[i], or nil for a normal entry.
	Apply(g *Group, entries []*raftpb.Entry, confStates []*raftpb.ConfState, done Responses)
	// Install requests that a received snapshot replace the group's state. The Env calls
	// Set.Installed when that is done.
	Install(g *Group, s *raftpb.Snapshot)
	// Changed reports that the group's role, term or known leader has changed.
	Changed(g *Group)
	// Confirmed reports that the group's leader had no successor when the given round began, which
	// completes the calls of Group.Confirm that returned that round or an earlier one.
	Confirmed(g *Group, round uint64)
	// ReadEntry reads an entry back from the log.
	ReadEntry(p wal.Position, e *wal.Entry) error
	// Faulty reports that the group's log is unreadable or inconsistent. The replica must stop
	// permanently (rule 56).
	Faulty(g *Group, err error)
}

// Responses are messages that must be delivered to Raft after a log write or an apply completes.
type Responses []*raftpb.Message
