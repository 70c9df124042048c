package host

import (
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
)

// openRequest is one request that is not answered yet. It belongs to the loop, but for answered.
type openRequest struct {
	id         uint64           // loop << loopShift | generation << slotBits | slot
	submission *kv.Submission   // nil for admin requests
	admin      chan adminAnswer // for admin requests, instead of submission; has room for one
	bytes      int64
	charge     *memory.Charge // for what was read for it
	reading    int            // reads of this request that a reader has and may answer
	answered   atomic.Bool
	metrics    *requestMetrics
}

type adminAnswer struct {
	resp *kv.AdminResponse
	err  *kv.Error
}

// answer gives the answer unless another goroutine has done so.
func (r *openRequest) answer(resp *kv.Response, err *kv.Error) {
	if r.answered.CompareAndSwap(false, true) {
		r.metrics.answer(r.submission, resp, err)
	}
}

const (
	slotBits  = 20
	slotMask  = 1<<slotBits - 1
	loopShift = 58 // above it the id names the loop; the bits below it are not in use, down to the generation: one is node.InboundRequest
)

// budget bounds the requests of all loops of a node.
type budget struct {
	loops         int
	open, bytes   atomic.Int64
	max, bytesMax int64
}

// take counts one more request, if there is room for it. A request that is larger than everything that may be
// passes when nothing else waits.
func (b *budget) take(bytes int64) bool {
	if b.open.Add(1) > b.max {
		b.open.Add(-1)
		return false
	}
	if all := b.bytes.Add(bytes); all > b.bytesMax && all > bytes {
		b.give(bytes)
		return false
	}
	return true
}

func (b *budget) give(bytes int64) {
	b.bytes.Add(-bytes)
	b.open.Add(-1)
}

// requestIDs gives out the ids of a loop's requests. It is guarded by the inbox's lock.
type requestIDs struct {
	budget     *budget
	loop       uint64 // in its place in an id
	free       []uint32
	generation []uint32 // by slot
}

// take reserves an id, if there is room for a request of that size.
func (s *requestIDs) take(bytes int64) (id uint64, ok bool) {
	if !s.budget.take(bytes) {
		return 0, false
	}
	var slot uint32
	switch {
	case len(s.free) > 0:
		slot = s.free[len(s.free)-1]
		s.free = s.free[:len(s.free)-1]
	default: // the budget is not above slotMask
		slot = uint32(len(s.generation))
		s.generation = append(s.generation, 0)
	}
	s.generation[slot]++
	return s.loop | uint64(s.generation[slot])<<slotBits | uint64(slot), true
}

func (s *requestIDs) give(f endedRequest) {
	s.free = append(s.free, uint32(f.id&slotMask))
	s.budget.give(f.bytes)
}

// endedRequest is a request that ended.
type endedRequest struct {
	id    uint64
	bytes int64
}

// requestTable holds the open requests by slot. It belongs to the loop.
type requestTable struct {
	bySlot  []*openRequest
	pool    []*openRequest // ended requests, for reuse
	ended   []endedRequest // since the last turn
	open    int
	metrics *requestMetrics
}

// add opens the request of an id.
func (t *requestTable) add(id uint64, asked *kv.Submission, admin chan adminAnswer, bytes int64) *openRequest {
	slot := int(id & slotMask)
	for len(t.bySlot) <= slot {
		t.bySlot = append(t.bySlot, nil)
	}
	var r *openRequest
	if n := len(t.pool); n > 0 {
		r, t.pool = t.pool[n-1], t.pool[:n-1]
		r.answered.Store(false)
	} else {
		r = &openRequest{metrics: t.metrics}
	}
	r.id, r.submission, r.admin, r.bytes = id, asked, admin, bytes
	t.bySlot[slot] = r
	t.open++
	return r
}

// get is the open request of an id, nil if it has ended.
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

// hold keeps the charge for a read's result until its request ends, in place of an earlier one.
func (t *requestTable) hold(id uint64, c *memory.Charge) {
	if r := t.get(id); r != nil {
		r.charge, c = c, r.charge
	}
	c.Release()
}

// end forgets an answered request as soon as no reader has it.
func (t *requestTable) end(r *openRequest) {
	if r.reading > 0 || !r.answered.Load() {
		return
	}
	t.bySlot[r.id&slotMask] = nil
	t.ended = append(t.ended, endedRequest{r.id, r.bytes})
	r.charge.Release()
	r.id, r.submission, r.admin, r.charge = 0, nil, nil, nil
	t.pool = append(t.pool, r)
	t.open--
}
