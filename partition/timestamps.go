package partition

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// timestamps tracks a term's in-flight timestamp requests, which have consecutive tokens, and its
// closed timestamp.
type timestamps struct {
	partition *Partition
	first     uint64 // token of the first request in queue
	queue     txn.FIFO[draw]
	closing   closing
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

// closing tracks the advances of a term's closed timestamp, newest. Every write that commits at or
// below newest is already applied, in the log, or queued for the log.
type closing struct {
	newest        kv.Timestamp
	next          kv.Timestamp // timestamp waiting to be closed, or 0
	pending       uint64       // timestamp requests with lower tokens must finish first
	number        uint64       // sequence number of the latest call of Close
	inMemoryLocks int          // transactions locked in memory before Close, still awaited
	until         kv.Instant   // deadline for waiting for inMemoryLocks to reach 0
}

// closingWaitMax limits how long Close waits for parallel commits whose locks are only in memory.
// Such a transaction may already have its commit timestamp, and closing that timestamp would
// prevent it from being staged (rule P4). The resulting abort would be correct but wasteful.
const closingWaitMax = 200 * time.Millisecond

// Close starts closing timestamp t, which the node has just obtained for this purpose (rule G1).
// Sink.Closed is called once all timestamp requests now in flight have completed or were abandoned,
// which may be immediately. Their commits may receive timestamps below t, and are queued by then.
//
// Later requests receive timestamps above t, and durable locks need no wait (rule G2). In-memory
// locks are waited for, up to closingWaitMax.
//
// Close returns false, and Sink.Closed is not called, if this node is not the leader or another
// closing is in progress.
func (p *Partition) Close(t kv.Timestamp) bool {
	l := p.lead
	if l == nil || l.timestamps.closing.next != 0 {
		return false
	}
	c := &l.timestamps.closing
	c.number++
	c.next, c.pending, c.inMemoryLocks, c.until = t, l.partition.tokens, 0, p.sink.Now().Add(closingWaitMax)
	c.inMemoryLocks = l.distributed.markInMemoryLocks(c.number)
	l.timestamps.closed()
	return true
}

// closed advances the closed timestamp to the one passed to Close and notifies the node, if there
// is nothing left to wait for.
func (s *timestamps) closed() {
	c := &s.closing
	if c.next == 0 || s.first < c.pending || c.inMemoryLocks > 0 && s.partition.sink.Now() < c.until {
		return
	}
	if s.withholds(c.next) {
		return
	}
	t := c.next
	c.newest, c.next = max(c.newest, t), 0
	s.partition.sink.Closed(s.partition, t)
}
