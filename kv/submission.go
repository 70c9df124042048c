package kv

// Submission is one request on its way through a node. It is the same object from the caller's side of the node
// to its event loop and back, so that a small request needs no allocation of its own on the way.
type Submission struct {
	// Request and all that it points to are only read, and stay as they are for ever: the node may keep them.
	// Its bytes may alias a whole message: what is kept for long is copied.
	Request *Request
	Caller  Caller
	// Handle is the node's own: it finds the submission again when it is canceled.
	Handle uint64
	// Arrived is the node's own too.
	Arrived Instant
}

// Caller waits for the answer to a Submission.
type Caller interface {
	// Answer is called exactly once for each Submission, from any goroutine, with exactly one of the two. It
	// must not block. What it is given belongs to the caller from then on: the node changes nothing in it any more.
	Answer(*Response, *Error)
}
