package lead

// Load reports the sizes of a leader's in-memory queues. All fields are zero on a replica that is
// not the leader.
type Load struct {
	Requests          int // requests awaiting a response
	CommitBytes       int // size of the commits that are admitted but not applied
	SeenIDs           int
	TimestampRequests int // timestamp requests awaiting the oracle, including abandoned ones
}
