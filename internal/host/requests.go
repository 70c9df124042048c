package host

import (
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// openRequest is a request in flight. The loop owns it; readers may only respond to it, which
// answered arbitrates.
type openRequest struct {
	id         uint64           // loop << loopShift | generation << slotBits | slot
	submission *kv.Submission   // nil for admin requests
	admin      chan adminAnswer // set instead of submission for admin requests; capacity 1
	charge     *memory.Charge   // memory charged for the request's read result
	reading    int              // reads in the pool that may respond to this request
	answered   atomic.Bool
	metrics    *requestMetrics
}

type adminAnswer struct {
	resp *kv.AdminResponse
	err  *kv.Error
}

// answer delivers the response unless another goroutine has already responded.
func (r *openRequest) answer(resp *kv.Response, err *kv.Error) {
	first := r.answered.CompareAndSwap(false, true)
	if first {
		r.metrics.answer(r.submission, resp, err)
	}
}

const (
	slotBits = 20
	slotMask = 1<<slotBits - 1
	// The bits of a request ID from loopShift up hold the loop's index. The bits between the
	// generation and loopShift are unused here; node.InboundRequest is one of them.
	loopShift = 58
)

// budget limits the number of requests in flight on all loops of a node.
type budget struct {
	loops int
	open  atomic.Int64
	max   int
}

// take reserves capacity for one request and reports whether it fits.
func (b *budget) take(p kv.Precedence) bool {
	if b.open.Add(1) > int64(min(p.Limit(b.max), slotMask)) {
		b.open.Add(-1)
		return false
	}
	return true
}

func (b *budget) give() {
	open := b.open.Add(-1)
	if invariant.Expensive {
		invariant.Check(open >= 0, "a request returned its capacity twice, so the limit on requests no longer holds")
	}
}

// requestIDs allocates the request IDs of one loop. The inbox's lock guards it.
type requestIDs struct {
	budget     *budget
	loop       uint64 // loop index, shifted by loopShift
	free       []uint32
	generation []uint32 // indexed by slot
}

// take allocates an ID if the budget admits a request of that precedence. Slots are reused, but each
// use has a new generation, so a late response or cancellation cannot reach the slot's next
// request. Generations start at 1, which leaves the ID 0 for a request that was not admitted.
func (s *requestIDs) take(p kv.Precedence) (id uint64, ok bool) {
	taken := s.budget.take(p)
	if !taken {
		return 0, false
	}
	var slot uint32
	switch {
	case len(s.free) > 0:
		slot = s.free[len(s.free)-1]
		s.free = s.free[:len(s.free)-1]
	default: // the budget keeps the slot within slotMask
		slot = uint32(len(s.generation))
		s.generation = append(s.generation, 0)
	}
	s.generation[slot]++
	return s.loop | uint64(s.generation[slot])<<slotBits | uint64(slot), true
}

func (s *requestIDs) give(id uint64) {
	s.free = append(s.free, uint32(id&slotMask))
	s.budget.give()
}

// requestTable holds the requests in flight, indexed by slot. Only the loop accesses it.
type requestTable struct {
	bySlot  []*openRequest
	pool    []*openRequest // ended requests, for reuse
	ended   []uint64       // the IDs of the requests that have ended since the last iteration
	open    int
	metrics *requestMetrics
}

// add registers a request under its ID.
func (t *requestTable) add(id uint64, asked *kv.Submission, admin chan adminAnswer) *openRequest {
	slot := int(id & slotMask)
	for len(t.bySlot) <= slot {
		t.bySlot = append(t.bySlot, nil)
	}
	var r *openRequest
	if n := len(t.pool); n > 0 {
		r = t.pool[n-1]
		t.pool = t.pool[:n-1]
		r.answered.Store(false)
	} else {
		r = &openRequest{metrics: t.metrics}
	}
	r.id = id
	r.submission = asked
	r.admin = admin
	if asked != nil {
		t.metrics.watches.Begin(asked.Request)
	}
	t.bySlot[slot] = r
	t.open++
	return r
}

// get returns the request with the given ID, or nil if it has ended.
func (t *requestTable) get(id uint64) *openRequest {
	slot := int(id & slotMask)
	if slot >= len(t.bySlot) {
		return nil
	}
	if r := t.bySlot[slot]; r != nil && r.id == id {
		return r
	}
	return nil
}

// hold keeps the memory charge for a read's result until the request ends. It releases any earlier
// charge of that request.
func (t *requestTable) hold(id uint64, c *memory.Charge) {
	if r := t.get(id); r != nil {
		r.charge, c = c, r.charge
	}
	c.Release()
}

// end releases a request if it has been responded to and no reader still uses it. A reader holds a
// pointer to r. If r were reused earlier, the reader could deliver its rows to the caller of
// another request.
func (t *requestTable) end(r *openRequest) {
	if r.reading > 0 || !r.answered.Load() {
		return
	}
	t.bySlot[r.id&slotMask] = nil
	t.ended = append(t.ended, r.id)
	r.charge.Release()
	r.id = 0
	r.submission = nil
	r.admin = nil
	r.charge = nil
	t.pool = append(t.pool, r)
	t.open--
}
