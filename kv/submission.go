package kv

import "time"

// Submission is a request in flight inside a node. The same object travels from the caller to the
// event loop and back, so a small request needs no further allocation.
type Submission struct {
	// Request, and everything that it points to, must never be modified, because the node may
	// retain it. Its byte slices may alias a whole network message, so data that is kept for long
	// must be copied.
	Request *Request
	Caller  Caller
	// Handle is reserved for the node, which uses it to find the submission when it is canceled.
	Handle uint64
	// Arrived is the time at which the node accepted the submission. Only the node sets it.
	Arrived Instant
	// Client is the user, or else the address, for which the request is made. It is empty for a node's own work.
	Client string
	// Timeout is the time that was left until the caller's deadline when it submitted the request. 0
	// means RequestTimeoutDefault.
	Timeout time.Duration
	// Admission is set by the node if the request counts toward a window. The node ends it before it
	// responds, unless CallerEndsAdmission is set.
	Admission           Admission
	CallerEndsAdmission bool
}

// Admission is a request's share of the work that its node admits at once.
type Admission interface {
	// Done returns the share. It is called once.
	Done()
}

// Caller receives the result of a Submission.
type Caller interface {
	// Answer is called exactly once for each Submission, from any goroutine, with exactly one
	// non-nil argument. It must not block. The Caller takes ownership of the argument: the node
	// does not modify it afterward.
	Answer(*Response, *Error)
}
