package kv

import "time"

// Spent breaks down the time that a request spent in one partition. Phases that the request did not
// need are 0.
type Spent struct {
	// LockWait is the time spent waiting for other requests' latches and locks. For a read, it is
	// the wait for in-flight writes and for responses from the anchor partitions of blocking locks.
	LockWait time.Duration
	// Draw is the time spent waiting for a timestamp from the oracle.
	Draw time.Duration
	// Consensus is the time from proposing a log entry until it was committed or, for a part of a
	// parallel commit, applied. For a read, it is the time to confirm leadership.
	Consensus time.Duration
	// Storage is the time spent reading the storage engine.
	Storage time.Duration
}

// Timing breaks down the latency of a request with Request.Trace set, in the partition that
// responded. The rest of the end-to-end latency was spent in the network and in queues.
type Timing struct {
	Node NodeID // the responding node; 0 if unknown
	Spent
	Parts []PartTiming // one for each of Commit.Parts, in order; empty until one has responded
}

// PartTiming is the timing of one participant of a cross-partition commit.
type PartTiming struct {
	Partition PartitionID
	Node      NodeID // the node that responded to the Prepare or Stage; 0 if unknown
	// Elapsed is the time from sending the Prepare until its acknowledgment or rejection, measured
	// by the anchor's leader. It is 0 if neither arrived.
	Elapsed time.Duration
	// Staged is, for a parallel commit, the time from allocating the commit timestamp until the
	// Stage was acknowledged, measured by the anchor's leader. The participant with the largest
	// value finished last. It is 0 if no Stage was acknowledged.
	Staged time.Duration
	Spent
}

// Answered reports whether the participant has responded.
func (p *PartTiming) Answered() bool { return p.Node != 0 || p.Elapsed != 0 }

// SlowRequestsMax is the number of most recent slow requests that a node keeps.
const SlowRequestsMax = 200

// SlowRequest records a request that a node took a long time to serve.
type SlowRequest struct {
	UnixNanos int64  // time of the response, by the node's wall clock
	Request   string // the kind of request, as labeled in the metrics
	Partition PartitionID
	Key       Key // the request's first key, truncated if long; may be empty
	Elapsed   time.Duration
	Spent
	// Participants is the time of the slowest other partition of a transaction. It runs
	// concurrently with the other phases.
	Participants time.Duration
	Error        Kind   // 0 if the request succeeded
	Client       string // as Submission.Client
}

// Other returns the time that the recorded phases do not account for: queueing in the node, waiting
// for a leader, and the whole duration of a canceled request.
func (s *SlowRequest) Other() time.Duration {
	return max(0, s.Elapsed-s.LockWait-s.Draw-s.Consensus-s.Storage-s.Participants)
}
