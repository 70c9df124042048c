package kv

// DrawRequest returns a request for a new timestamp and nothing else, which the core's leader
// answers (rule D13). It is an empty scan of the system partition: every user may send it, and a
// node of an older release refuses it as WrongPartition.
func DrawRequest() *Request {
	at := MakeKey(0, []byte{0})
	return &Request{Partition: SystemPartition, Scan: &Scan{Span: Span{Start: at, End: at}, CountOnly: true}}
}

// IsDraw reports whether q is a DrawRequest.
func (q *Request) IsDraw() bool {
	return q.Partition == SystemPartition && q.Scan != nil && q.Scan.Span.IsEmpty()
}
