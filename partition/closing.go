package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// closing tracks the advances of a term's closed timestamp, newest. Every write that commits at or
// below newest is already applied, in the log, or queued for the log.
type closing struct {
	newest        kv.Timestamp
	next          kv.Timestamp // timestamp waiting to be closed, or 0
	tokenLimit    uint64       // timestamp requests with lower tokens must finish first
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
	if l == nil || l.closing.next != 0 {
		return false
	}
	c := &l.closing
	c.number++
	c.next = t
	c.tokenLimit = l.partition.tokens
	// The round trips are to the coordinator, from there to the oracle, and for the oracle's confirmation.
	c.until = p.sink.Now().Add(closingWaitMax + l.roundTrips(3))
	c.inMemoryLocks = l.distributed.markInMemoryLocks(c.number)
	l.advanceClosed()
	return true
}

// advanceClosed advances the closed timestamp to the one passed to Close and notifies the node, if
// there is nothing left to wait for.
func (s *services) advanceClosed() {
	c := &s.closing
	// A request with a token below tokenLimit was made before Close, so its commit may receive a
	// timestamp below c.next without being queued yet. That wait has no time limit, because
	// followers would miss the write. The wait for in-memory locks may time out, because closedAt
	// then rejects their Stage.
	if c.next == 0 || s.timestamps.first < c.tokenLimit || c.inMemoryLocks > 0 && s.sink.Now() < c.until {
		return
	}
	// A commit that is validating has its timestamp, but is not queued either (rule K6).
	if s.timestamps.withholds(c.next) {
		return
	}
	t := c.next
	c.newest = max(c.newest, t)
	c.next = 0
	s.sink.Closed(s.partition, t)
}
