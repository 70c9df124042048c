package routing

import (
	"maps"

	"github.com/kvd-db/kvd/kv"
)

// WriteSlotsDefault is how many writes with an ID a node can have in flight per keyspace. It equals
// the number of requests that one link carries. Further writes wait for a slot.
const WriteSlotsDefault = 16 << 10

// Writer issues the write IDs of one node (rule R21: each attempt has its own ID and is sent once).
type Writer struct {
	node  kv.NodeID
	seq   uint64 // the last sequence number issued
	slots int
	pools map[kv.KeyspaceID]*slotPool // per keyspace, so that an unavailable one blocks no other
}

// slotPool reuses the most recently freed slot first, which keeps the number of receipts as low as
// the peak number of writes in flight.
type slotPool struct {
	free []uint16
	used int // slots below this number have been allocated at least once
}

// NewWriter returns the Writer of a node, with at most 65536 slots per keyspace. Sequence numbers
// start above after, which should exceed those of the node's earlier processes: the wall clock in
// nanoseconds does. If it does not, the leader reports where to continue.
func NewWriter(node kv.NodeID, after uint64, slots int) *Writer {
	return &Writer{node: node, seq: after, slots: slots, pools: map[kv.KeyspaceID]*slotPool{}}
}

// writeAttempt is the state of a write to a revisioned keyspace that carries an ID.
type writeAttempt struct {
	pool *slotPool  // pool of the write's slot, or nil if it has none
	id   kv.WriteID // ID of the latest attempt
}

// takeSlot reserves one of the keyspace's write ID slots if the request needs one. It returns false
// if all slots are in use, in which case the request must wait.
func (c *Retrier) takeSlot(k kv.KeyspaceID) bool {
	w, q := c.s.Writer, c.op.Request.Revisioned
	if w == nil || q == nil || !q.TakesID() || c.write.pool != nil {
		return true
	}
	p := w.pools[k]
	if p == nil {
		maps.DeleteFunc(w.pools, func(k kv.KeyspaceID, p *slotPool) bool {
			return len(p.free) == p.used && c.s.Map.KeyspaceName(kv.MakeKey(k, nil)) == "" // the keyspace was dropped
		})
		p = &slotPool{}
		w.pools[k] = p
	}
	switch n := len(p.free); {
	case n > 0:
		c.write.id.Slot = p.free[n-1]
		p.free = p.free[:n-1]
	case p.used < w.slots:
		c.write.id.Slot = uint16(p.used)
		p.used++
	default:
		return false
	}
	c.write.pool = p
	return true
}

// freeSlot is called when the call ends. An attempt that is still in flight cannot overwrite the
// receipt of the slot's next write, whose sequence number is higher.
func (c *Retrier) freeSlot() {
	if p := c.write.pool; p != nil {
		p.free = append(p.free, c.write.id.Slot)
		c.write.pool = nil
	}
}

// hasID reports whether the request is a write that carries an ID.
func (c *Retrier) hasID() bool { return c.write.pool != nil }

// querying reports whether an attempt may have been executed. Until that is settled, only queries
// for its receipt are sent.
func (c *Retrier) querying() bool { return c.hasID() && c.attempt.maybeExecuted }

// addressWrite builds the next request of a write with an ID: a query, or a new attempt.
func (c *Retrier) addressWrite(p *Location) {
	x := &struct {
		request    kv.Request
		revisioned kv.RevisionedRequest
	}{request: c.op.Request}
	if id := &c.write.id; c.querying() {
		x.revisioned.Receipt = &kv.ReceiptQuery{ID: *id, Write: c.op.Request.Revisioned}
	} else {
		w := c.s.Writer
		w.seq++
		id.Node = w.node
		id.Seq = w.seq
		id.Term = p.Term
		x.revisioned = *c.op.Request.Revisioned
		x.revisioned.ID = *id
	}
	x.request.Partition = p.Descriptor.Partition
	x.request.Generation = p.Descriptor.Generation
	x.request.Revisioned = &x.revisioned
	c.req = &x.request
}

// idRefused handles StaleTerm and Aborted for a write with an ID, or for the query of its outcome.
func (c *Retrier) idRefused(e *kv.Error) Action {
	switch {
	case e.Kind == kv.Aborted:
		// The leader has closed the ID, so a delayed copy of the write can no longer be executed
		// (rule R23). The next send is a new attempt with a new ID.
		c.attempt.maybeExecuted = false
		if w, closed := c.s.Writer, uint64(e.Got); closed > w.seq {
			// An earlier process of this node used higher sequence numbers. The random gap skips
			// the numbers that it used in other keyspaces.
			w.seq = closed + 1<<40 + c.s.rand.Uint64()>>24
		}
	case c.querying(): // a leader of an older term cannot tell whether the write happened
		c.s.Map.ForgetLeader(c.req.Partition, c.node)
		return c.backoff(e)
	default:
		c.learnTerm(e)
	}
	return c.redirect(e)
}
