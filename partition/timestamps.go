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
	queue     txn.FIFO[draw]
	withheld  []kv.Timestamp // of the commits that are validating, in ascending order
	// answered is true once a timestamp request of this term has completed. The node's observed
	// timestamp is then above all timestamps allocated before the term.
	answered bool
}

// timestampWaiter receives a requested timestamp.
type timestampWaiter interface {
	drawn(ts kv.Timestamp)
}

// draw is one timestamp request. Its waiter is nil once the request has completed or was abandoned.
type draw struct {
	timestampWaiter timestampWaiter
	// heard is the observed timestamp at the time of the request. The result will be above it (rule
	// B1).
	heard kv.Timestamp
}

// draw requests a timestamp from the oracle on behalf of d and returns the request's token.
func (s *timestamps) draw(d timestampWaiter) uint64 {
	token := s.partition.tokens
	s.partition.tokens++
	s.queue.Push(draw{d, s.partition.sink.Heard()})
	s.partition.sink.Draw(s.partition, token)
	return token
}

// take removes a timestamp request and returns its waiter, or nil if the request is not in flight.
func (s *timestamps) take(token uint64) timestampWaiter {
	if token < s.first || token-s.first >= uint64(s.queue.Len()) {
		return nil
	}
	d := s.queue.At(int(token - s.first))
	asker := d.timestampWaiter
	d.timestampWaiter = nil
	for s.queue.Len() > 0 && s.queue.At(0).timestampWaiter == nil {
		s.queue.Pop()
		s.first++
	}
	return asker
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

// below reports whether a commit that is not queued yet could have a timestamp at or below ts.
func (s *timestamps) below(ts kv.Timestamp) bool {
	return s.queue.Len() > 0 && s.queue.At(0).heard < ts || s.withholds(ts)
}
