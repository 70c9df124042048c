package node

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// A server runs one Node per event loop. Each loop owns the replicas of the partitions assigned to
// it and communicates with the other loops only by messages. Loop 0 also owns the system partition
// and requests support from other nodes on behalf of all loops. This file tells the host which loop
// each input belongs to (docs/design/liveness.md#several-event-loops).

// EveryLoop means that a message or request must be delivered to all loops of a node.
const EveryLoop = -1

// Loop returns the loop that must receive the message on a node with the given number of loops, or
// EveryLoop.
func (m *Message) Loop(loops int) int {
	switch {
	case m.Raft != nil:
		return m.Raft.Partition.Loop(loops)
	case m.Heartbeat != nil, m.Ack != nil, m.Health != nil, m.Time != nil:
		return EveryLoop
	case m.TimestampGrant != nil && m.TimestampGrant.Loop < loops:
		return m.TimestampGrant.Loop
	case m.Inquiry != nil && m.Inquiry.Supporter < loops:
		return m.Inquiry.Supporter
	case m.InquiryResponse != nil && m.InquiryResponse.Requester < loops:
		return m.InquiryResponse.Requester
	case m.Order != nil:
		return m.Order.Partition().Loop(loops)
	case m.NewReplica != nil:
		return m.NewReplica.Partition.Loop(loops)
	case m.Digest != nil:
		return m.Digest.Partition.Loop(loops)
	case m.RemoteRequest != nil && m.RemoteRequest.Request != nil:
		return m.RemoteRequest.Request.Partition.Loop(loops)
	case m.RemoteResponse != nil && m.RemoteResponse.Loop < loops:
		return m.RemoteResponse.Loop
	case m.Closed != nil && m.Closed.Loops != loops:
		return EveryLoop
	case m.Closed != nil:
		return m.Closed.Loop
	case m.ClosedGap != nil && m.ClosedGap.Loop < loops:
		return m.ClosedGap.Loop
	case m.Retain != nil && m.Retain.Loop < loops:
		return m.Retain.Loop
	}
	return 0
}

// AdminLoop returns the loop that must receive an admin request, or EveryLoop.
func AdminLoop(req *kv.AdminRequest, loops int) int {
	switch {
	case req.NodeStatus != nil && loops > 1:
		return EveryLoop
	case req.Partition() != 0:
		return req.Partition().Loop(loops)
	}
	return 0
}

// JoinStatus merges the statuses of a node's loops, given in loop order, into one status.
func JoinStatus(loops []*kv.NodeStatus) *kv.NodeStatus {
	all := *loops[0] // only loop 0 has the node's registry entry
	for _, s := range loops[1:] {
		all.Replicas = append(all.Replicas, s.Replicas...)
		all.Faulty = append(all.Faulty, s.Faulty...)
		all.Draining = all.Draining || s.Draining
		all.Heard = max(all.Heard, s.Heard)
	}
	slices.SortFunc(all.Replicas, func(a, b kv.ReplicaStatus) int { return cmp.Compare(a.Partition, b.Partition) })
	return &all
}

// LowWater tracks the lowest segment of the shared log that each loop of a node still needs.
type LowWater struct{ marks []uint64 }

// NewLowWater returns a LowWater for the given number of loops. A loop needs the whole log until it
// first calls Raise.
func NewLowWater(loops int) *LowWater { return &LowWater{make([]uint64, loops)} }

// Raise records that a loop needs no segment below the given one. It returns the lowest segment
// that any loop needs.
func (w *LowWater) Raise(loop int, segment uint64) uint64 {
	w.marks[loop] = max(w.marks[loop], segment)
	return slices.Min(w.marks)
}

// CoreLeader is the core's leader as known to loop 0. Term is 0 on a node without a replica of the
// core.
type CoreLeader struct {
	Node kv.NodeID
	Term kv.Term
}
