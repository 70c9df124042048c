package kv

// TimestampRequest returns a request that only allocates a new timestamp, which the core's leader
// serves. Clients use it for an upper bound on the timestamp of a snapshot (rule D13). It is
// encoded as an empty scan of the system partition, so every user may send it, and a node of an
// older release rejects it with WrongPartition.
func TimestampRequest() *Request {
	at := MakeKey(0, []byte{0})
	return &Request{Partition: SystemPartition, Scan: &Scan{Span: Span{Start: at, End: at}, CountOnly: true}}
}

// IsTimestampRequest reports whether q is a timestamp request made by TimestampRequest.
func (q *Request) IsTimestampRequest() bool {
	return q.Partition == SystemPartition && q.Scan != nil && q.Scan.Span.IsEmpty()
}

// IsLargeCluster reports whether a cluster has enough nodes to saturate its timestamp oracle. Such a
// cluster trades latency for a lower load on the oracle (rules B6 and D13).
func IsLargeCluster(registry []NodeInfo) bool {
	missing := 16
	for i := 0; i < len(registry) && missing > 0; i++ {
		if !registry[i].Replaced {
			missing--
		}
	}
	return missing == 0
}

// BatchedTimestampRequest is like TimestampRequest, but any node serves it, from its next batch of
// timestamp requests. Nodes of release 0.3.0 treat it as a TimestampRequest.
func BatchedTimestampRequest() *Request {
	q := TimestampRequest()
	q.Scan.Reverse = true
	return q
}

// IsBatchedTimestampRequest reports whether q was made by BatchedTimestampRequest.
// IsTimestampRequest is then true as well.
func (q *Request) IsBatchedTimestampRequest() bool { return q.IsTimestampRequest() && q.Scan.Reverse }
