package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// timestamps are the draws of a term that are under way, by consecutive tokens, and how far timestamps are closed.
type timestamps struct {
	partition *Partition
	first     uint64 // token of the first in the queue
	queue     txn.FIFO[draw]
	closing   closing
	// answered says that a draw of this term was: what is observed is above all that was drawn before
	// the term.
	answered bool
}

// drawer waits for a timestamp.
type timestampWaiter interface {
	drawn(ts kv.Timestamp)
}

// draw is one draw that was asked for; drawer is nil once it is answered or given up.
type draw struct {
	timestampWaiter timestampWaiter
	heard           kv.Timestamp // when it was asked for: the answer is above it (rule B1)
}

// draw asks the oracle for a timestamp for d, and returns the token.
func (s *timestamps) draw(d timestampWaiter) uint64 {
	token := s.partition.tokens
	s.partition.tokens++
	s.queue.Push(draw{d, s.partition.sink.Heard()})
	s.partition.sink.Draw(s.partition, token)
	return token
}

// take ends a draw: who asked for it, nil if it is not under way.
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

// below reports whether a draw under way may still be answered at or below ts.
func (s *timestamps) below(ts kv.Timestamp) bool {
	return s.queue.Len() > 0 && s.queue.At(0).heard < ts
}

// closing is how far the timestamps of a term are closed: whatever commits at or below newest is
// applied, in the log or queued for it.
type closing struct {
	newest        kv.Timestamp
	next          kv.Timestamp // waits; 0 = none
	pending       uint64       // token: all draws before it must be at their end
	number        uint64       // of the newest closing
	inMemoryLocks int          // locks in memory that were acknowledged before it
	until         kv.Instant   // they are waited for
}

// stayMax is how long a closing waits for locks in memory. What is locked there may have its timestamp
// already, and if that were closed now, it would never be staged (rule P4): right, but in vain.
const closingWaitMax = 200 * time.Millisecond

// Close closes timestamp t, which was drawn on purpose a moment ago (rule G1). Sink.Closed follows, at
// once or when all draws that were asked for by now are answered or given up: what they are for may
// have a timestamp below t, and is queued then. What is asked for from now on is above t, and prepared
// locks need no wait (rule G2); those in memory are waited for, though not for long. While one closing waits no other begins.
//
// It reports false if this node does not lead, or one waits: no Closed follows.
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

// closed tells the node when nothing is left to wait for.
func (s *timestamps) closed() {
	c := &s.closing
	if c.next == 0 || s.first < c.pending || c.inMemoryLocks > 0 && s.partition.sink.Now() < c.until {
		return
	}
	t := c.next
	c.newest, c.next = max(c.newest, t), 0
	s.partition.sink.Closed(s.partition, t)
}
