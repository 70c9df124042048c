package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// Priority says how much other work depends on a request. A request is never refused because of
// those with a lower priority, which may be waiting for it (rule H10).
type Priority uint8

// The priorities, in ascending order.
const (
	// Starting requests are new work: commits, reads and Prepares.
	Starting Priority = iota
	// Querying requests are the outcome queries of reads and clients. They wait for no lock, but
	// their number grows with the load.
	Querying
	// Finishing requests complete a commit or release its locks.
	Finishing

	// Priorities is the number of priorities.
	Priorities = iota
)

// PriorityOf returns the priority of a request.
func PriorityOf(req *kv.Request) Priority {
	switch q := req.Outcome; {
	case q != nil && (q.Ask == kv.AskRead || q.Ask == kv.AskFinal):
		return Querying
	case q != nil, req.Stage != nil, req.Resolve != nil, req.Read.Validates():
		return Finishing
	}
	return Starting
}

// Limit returns the length up to which a queue accepts requests of this priority, if it accepts new
// work up to starting.
func (p Priority) Limit(starting int) int { return starting + int(p)*((starting+1)/2) }

// retryAfter is the delay before a failed call is retried.
const retryAfter = 100 * time.Millisecond

// noRoom is the Error.What of a request that was refused because a queue is full.
const noRoom = "no room"

// NoRoom marks e as the refusal of a full queue, and returns it. A transaction whose Prepare gets
// such an error gives way to those that wait for it (rule H13), and a client backs off.
func NoRoom(e *kv.Error) *kv.Error {
	e.What = noRoom
	e.RetryAfter = retryAfter
	return e
}

// Knows reports whether this leader has seen a commit or holds its Prepare, so that a request with
// its ID starts no work.
func (p *Partition) Knows(id kv.TxID) bool {
	return p.lead != nil && (p.lead.seen.Look(id).Status != txn.Unknown || p.lead.distributed.blocks(id))
}

// full reports whether a request must be rejected. Timestamp requests count even if their clients
// have given up, because they remain queued until the oracle responds and would pile up while it is
// unreachable.
func (l *leader) full(req *kv.Request) bool {
	if max(l.requests.Len(), l.timestamps.queue.Len()) < l.opts.RequestsMax {
		return false
	}
	priority := PriorityOf(req)
	switch {
	case req.Commit != nil && l.partition.Knows(req.Commit.ID): // a duplicate only asks for the outcome
		priority = Querying
	// A validation from another partition brings its timestamp along. Any other would request one.
	case req.Read != nil && (req.Read.Timestamp == 0 || l.reads.unobserved(req.Read.Timestamp)):
		priority = Starting
	}
	return priority == Starting || l.requests.Len() >= priority.Limit(l.opts.RequestsMax)
}
