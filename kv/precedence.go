package kv

import (
	"math"
	"time"
)

// Precedence orders the requests of clients while a node is overloaded (docs/design/overload.md).
// The numbers are neither stored nor sent.
type Precedence uint8

// The precedences, from the lowest.
const (
	// Starting is new work, so refusing it wastes no earlier request.
	Starting Precedence = iota
	// Continuing is a later step of a transaction or a listing, whose earlier steps would be wasted.
	Continuing
	// Finishing releases something, settles an outcome or keeps a lease alive. It never waits for
	// admission.
	Finishing
)

// VersionImpossible is a version that no key has. A commit that expects it writes nothing, and only
// releases its transaction's claims.
const VersionImpossible Timestamp = math.MaxInt64

// Precedence returns the precedence of a client's request.
func (q *Request) Precedence() Precedence {
	switch {
	case q.Read != nil:
		return q.Read.precedence()
	case q.Commit != nil:
		return q.Commit.precedence()
	case q.Revisioned != nil:
		return q.Revisioned.precedence()
	case q.Scan == nil || q.IsTimestampRequest():
		return Finishing
	case q.Scan.Timestamp != 0:
		return Continuing
	}
	return Starting
}

func (q *Read) precedence() Precedence {
	switch {
	case q.Protect != nil && (q.Protect.Extend || q.Protect.For == 0):
		return Finishing
	case q.Timestamp != 0 || q.Until != 0 || q.Unchanged != 0:
		return Continuing
	}
	return Starting
}

func (q *Commit) precedence() Precedence {
	switch {
	case q.Start != 0:
		return Continuing
	case len(q.Writes) == 1 && len(q.Parts) == 0 && q.Writes[0].Expect.Version == VersionImpossible:
		return Finishing
	}
	return Starting
}

func (q *RevisionedRequest) precedence() Precedence {
	switch {
	case q.Lease != nil && (len(q.Lease.Renew) > 0 || q.Lease.Revoke != 0):
		return Finishing
	case q.Receipt != nil || q.State != nil || q.Compact != nil:
		return Finishing
	case q.Range != nil && q.Range.Revision != 0:
		return Continuing
	}
	return Starting
}

// Limit returns the limit on requests in flight that applies to this precedence. Finishing requests
// have a reserve beyond the common limit, so that other work cannot keep them out.
func (p Precedence) Limit(common int) int {
	if p == Finishing {
		return common + common/8 + 1
	}
	return common
}

// Size returns the number of keys and ranges that a client's request names, and their length in
// bytes together with its values. For a revisioned keyspace, it counts only the outermost operations
// and comparisons, and the bytes to write.
func (q *Request) Size() (keys, bytes int) {
	add := func(reads []ReadMark, spans []Span, writes []Write) {
		keys += len(reads) + len(spans) + len(writes)
		for _, r := range reads {
			bytes += r.Bytes()
		}
		for _, s := range spans {
			bytes += len(s.Start) + len(s.End)
		}
		for i := range writes {
			bytes += len(writes[i].Key) + len(writes[i].Value) + len(writes[i].Expect.Value)
		}
	}
	switch {
	case q.Read != nil:
		keys = len(q.Read.Keys)
		for _, k := range q.Read.Keys {
			bytes += len(k)
		}
		if p := q.Read.Protect; p != nil {
			add(p.Reads, p.Spans, p.Writes)
		}
	case q.Commit != nil:
		add(q.Commit.Reads, q.Commit.Spans, q.Commit.Writes)
		for i := range q.Commit.Parts {
			p := &q.Commit.Parts[i]
			add(p.Reads, p.Spans, p.Writes)
		}
	case q.Revisioned != nil:
		bytes = q.Revisioned.writeBytes()
		if t := q.Revisioned.Transaction; t != nil {
			keys = len(t.Compares) + len(t.Then) + len(t.Else)
			for i := range t.Compares {
				bytes += len(t.Compares[i].Key) + len(t.Compares[i].End) + len(t.Compares[i].Value)
			}
		}
	}
	return keys, bytes
}

// The bounds of Error.RetryAfter. A longer pause could leave the node idle after a burst.
const (
	RetryAfterMin = 20 * time.Millisecond
	RetryAfterMax = 500 * time.Millisecond
)

// WithRetryAfter returns a copy of e, which must be of kind Unavailable, that refuses a request
// because of overload. It advises a retry after half of the queueing delay, when the queue still has
// work.
func (e *Error) WithRetryAfter(delay time.Duration) *Error {
	after := min(max(delay/2, RetryAfterMin), RetryAfterMax).Round(time.Millisecond)
	e = e.WithRemedy("; the request had no effect; retry after %v", after)
	e.RetryAfter = after
	return e
}

// Overloaded reports whether e, which may be nil, refuses a request because of overload. A hot
// key is no overload, because holding back the requests for other keys would not relieve it.
func (e *Error) Overloaded() bool {
	return e != nil && e.Kind == Unavailable && e.RetryAfter > 0 && e.What != WaitersLimit
}
