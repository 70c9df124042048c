package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// timestamps tracks a term's in-flight timestamp requests, which have consecutive tokens.
type timestamps struct {
	partition *Partition
	first     uint64 // token of the first request in queue
	queue     txn.FIFO[timestampRequest]
	withheld  []kv.Timestamp // of the commits that are validating, in ascending order
	// received is true once a timestamp request of this term has completed. The node's observed
	// timestamp is then above all timestamps allocated before the term.
	received bool
	served   uint64 // the highest token whose request has completed, plus 1
}

// timestampWaiter receives a requested timestamp.
type timestampWaiter interface {
	timestampReceived(ts kv.Timestamp)
}

// timestampRequest is one request to the oracle.
type timestampRequest struct {
	waiter timestampWaiter // nil once the request has completed or was abandoned
	// observed is the node's observed timestamp at the time of the request. The result will be
	// above it (rule B1).
	observed kv.Timestamp
}

// request sends a timestamp request to the oracle on behalf of w, and returns the request's token.
func (s *timestamps) request(w timestampWaiter) uint64 {
	token := s.partition.tokens
	s.partition.tokens++
	s.queue.Push(timestampRequest{w, s.partition.sink.Observed()})
	s.partition.sink.RequestTimestamp(s.partition, token)
	return token
}

// take removes a timestamp request and returns its waiter, or nil if the request is not in flight.
func (s *timestamps) take(token uint64) timestampWaiter {
	if token < s.first || token-s.first >= uint64(s.queue.Len()) {
		return nil
	}
	r := s.queue.At(int(token - s.first))
	w := r.waiter
	r.waiter = nil
	// A request that ends out of order leaves a hole, so that tokens remain offsets into the queue.
	// The head is always a live request, on which advanceClosed and below rely.
	for s.queue.Len() > 0 && s.queue.At(0).waiter == nil {
		s.queue.Pop()
		s.first++
	}
	return w
}

// withhold keeps the closed timestamp and the GC threshold below ts, until release (rule K6).
func (s *timestamps) withhold(ts kv.Timestamp) {
	i, _ := slices.BinarySearch(s.withheld, ts)
	s.withheld = slices.Insert(s.withheld, i, ts)
}

func (s *timestamps) release(ts kv.Timestamp) {
	i := slices.Index(s.withheld, ts)
	s.withheld = slices.Delete(s.withheld, i, i+1)
}

func (s *timestamps) withholds(ts kv.Timestamp) bool {
	return len(s.withheld) > 0 && s.withheld[0] <= ts
}

// below reports whether a commit that is not queued yet could have a timestamp at or below ts. A
// request receives a timestamp above the one that was observed when it was made. Observed
// timestamps only grow, so the oldest request has the lowest bound.
func (s *timestamps) below(ts kv.Timestamp) bool {
	return s.queue.Len() > 0 && s.queue.At(0).observed < ts || s.withholds(ts)
}
