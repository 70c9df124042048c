package kv

// The methods in this file classify a Request. Other packages call them instead of testing
// its fields, unless they go on to use the field. A new kind of request needs a decision in each
// method; TestEveryRequestDescribesItself fails until it has one.

// RequestKind identifies the operation field that is set in a Request. The numbers are neither
// stored nor sent.
type RequestKind uint8

// The request kinds are named after the fields of Request.
const (
	RequestNone RequestKind = iota // no operation is set; the request is invalid
	RequestRead
	RequestScan
	RequestCommit
	RequestOutcome
	RequestRevisioned
	RequestPrepare
	RequestStage
	RequestResolve
)

// requestKindNames appear in audit records, so "revised" keeps its older spelling.
var requestKindNames = [...]string{
	RequestNone: "none", RequestRead: "read", RequestScan: "scan", RequestCommit: "commit", RequestOutcome: "outcome",
	RequestRevisioned: "revised", RequestPrepare: "prepare", RequestStage: "stage", RequestResolve: "resolve",
}

// String returns the name of the kind in lower case, such as "commit".
func (k RequestKind) String() string {
	if int(k) < len(requestKindNames) {
		return requestKindNames[k]
	}
	return "unknown"
}

// Kind returns the kind of the operation that is set.
func (q *Request) Kind() RequestKind {
	switch {
	case q.Read != nil:
		return RequestRead
	case q.Scan != nil:
		return RequestScan
	case q.Commit != nil:
		return RequestCommit
	case q.Outcome != nil:
		return RequestOutcome
	case q.Revisioned != nil:
		return RequestRevisioned
	case q.Prepare != nil:
		return RequestPrepare
	case q.Stage != nil:
		return RequestStage
	case q.Resolve != nil:
		return RequestResolve
	}
	return RequestNone
}

// Writes reports whether q is a client's write: a Commit with at least one Write, or a
// RevisionedRequest that may change its keyspace. If the response to a write is lost, its outcome
// is ambiguous. Prepare, Stage and Resolve are not writes in this sense, because they only carry
// out a Commit.
func (q *Request) Writes() bool {
	return q.Commit != nil && len(q.Commit.Writes) > 0 || q.Revisioned != nil && q.Revisioned.Writes()
}

// WriteBytes returns the total size of the keys and values that a Commit or a RevisionedRequest may
// write, and 0 for all other kinds. A ReceiptQuery counts as the write that it carries. Some writes
// have no keys, such as a Compact, so use Writes to find out whether a request writes.
func (q *Request) WriteBytes() int {
	switch {
	case q.Revisioned != nil:
		return q.Revisioned.writeBytes()
	case q.Commit == nil:
		return 0
	}
	n := writesBytes(q.Commit.Writes)
	for i := range q.Commit.Parts {
		n += writesBytes(q.Commit.Parts[i].Writes)
	}
	return n
}

func writesBytes(writes []Write) (n int) {
	for i := range writes {
		n += len(writes[i].Key) + len(writes[i].Value)
	}
	return n
}

func (q *RevisionedRequest) writeBytes() (n int) {
	if q.Receipt != nil && q.Receipt.Write != nil {
		q = q.Receipt.Write
	}
	if q.Transaction != nil {
		return q.Transaction.WriteBytes()
	}
	if q.Import != nil {
		for i := range q.Import.Changes {
			n += len(q.Import.Changes[i].Key) + len(q.Import.Changes[i].Value)
		}
	}
	return n
}

// IsReadOnlyTransaction reports whether q is a RevisionedRequest.Transaction with no put or delete
// in either branch. Writes is true for it, as for every Transaction, but it is certain to change
// nothing.
func (q *Request) IsReadOnlyTransaction() bool {
	return q.Revisioned != nil && q.Revisioned.Transaction != nil && q.Revisioned.Transaction.WriteBytes() == 0
}

// NeedsDiskSpace reports whether a leader whose disk is full must refuse q. Stage and Resolve are
// still admitted, because they complete transactions that hold locks.
func (q *Request) NeedsDiskSpace() bool {
	return q.Commit != nil || q.Prepare != nil || q.Writes() && !q.IsReadOnlyTransaction()
}

// IsCommitStep reports whether q is a Commit, or one of the requests with which a coordinator
// carries out a Commit in another partition.
func (q *Request) IsCommitStep() bool {
	return q.Commit != nil || q.Prepare != nil || q.Stage != nil || q.Resolve != nil
}

// AllowedBetweenPartitions reports whether the leader of one partition may send q to the leader of
// another.
func (q *Request) AllowedBetweenPartitions() bool {
	return q.Prepare != nil || q.Stage != nil || q.Resolve != nil || q.Outcome != nil || q.Read.Validates()
}

// Validates reports whether q, which may be nil, validates the reads of a commit (rule K4).
func (q *Read) Validates() bool { return q != nil && q.Unchanged != 0 && !q.Claim.IsZero() }

// IsWatch reports whether q reads changes rather than a state: a Scan with a Feed, or
// RevisionedRequest.Changes.
func (q *Request) IsWatch() bool {
	return q.Scan != nil && q.Scan.Feed != nil || q.Revisioned != nil && q.Revisioned.Changes != nil
}

// IsLongPoll reports whether q is a watch that waits at the leader until there is a change.
func (q *Request) IsLongPoll() bool {
	return q.Scan != nil && q.Scan.Feed != nil && q.Scan.Feed.Wait > 0 ||
		q.Revisioned != nil && q.Revisioned.Changes != nil && q.Revisioned.Changes.Wait > 0
}

// UsesWriteID reports whether q carries a WriteID or queries the receipt of one.
func (q *Request) UsesWriteID() bool { return q.Revisioned != nil && q.Revisioned.UsesID() }

// FirstKey returns a key that identifies a client's request in diagnostics, or nil if there is
// none: the first key of a read, the start of a range, the first write of a Commit or of a
// Transaction's Then branch, or the anchor key of an OutcomeOf.
func (q *Request) FirstKey() Key {
	switch r := q.Revisioned; {
	case q.Read != nil && len(q.Read.Keys) > 0:
		return q.Read.Keys[0]
	case q.Scan != nil:
		return q.Scan.Span.Start
	case q.Commit != nil && len(q.Commit.Writes) > 0:
		return q.Commit.Writes[0].Key
	case q.Outcome != nil:
		return q.Outcome.Anchor
	case r == nil:
	case r.Range != nil:
		return r.Range.Key
	case r.Transaction != nil:
		for _, o := range r.Transaction.Then {
			if o.Put != nil {
				return o.Put.Key
			}
			if o.Delete != nil {
				return o.Delete.Key
			}
		}
	}
	return nil
}
