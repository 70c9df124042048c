package kv

// DrawRequest returns a request that only allocates a new timestamp, which the core's leader
// serves. Clients use it for an upper bound on the timestamp of a snapshot (rule D13). It is
// encoded as an empty scan of the system partition, so every user may send it, and a node of an
// older release rejects it with WrongPartition.
func DrawRequest() *Request {
	at := MakeKey(0, []byte{0})
	return &Request{Partition: SystemPartition, Scan: &Scan{Span: Span{Start: at, End: at}, CountOnly: true}}
}

// IsDraw reports whether q is a timestamp request made by DrawRequest.
func (q *Request) IsDraw() bool {
	return q.Partition == SystemPartition && q.Scan != nil && q.Scan.Span.IsEmpty()
}
