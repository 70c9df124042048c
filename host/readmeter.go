package host

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// readMeter charges what one read keeps. A read that serves a request and finds no room drops its
// result, waits outside of the pool and runs again. Other reads, which an event loop waits for, fail.
type readMeter struct {
	budget *memory.Budget
	charge *memory.Charge // nil until the read outgrows free
	urgent bool
	free   int64 // needs no charge
	credit memory.Credited
	held   int64
	want   int64 // to wait for; 0: there was room
}

// meterStep is by how much a charge grows, so that a row costs no lock.
const meterStep = 512 << 10

// begin prepares the meter for a read.
func (m *readMeter) begin(b *memory.Budget, x *readWork) {
	*m = readMeter{budget: b, charge: x.charge, held: x.charge.Bytes(), urgent: x.request == nil, free: memory.SmallBytesMax, credit: x.credit}
	if _, held := x.recipient(); held > b.Share() { // a client that does not read gets no allowance
		m.free = memory.SmallBytesMax / 64
	}
}

// recipient identifies the client of a read, and tells how much memory it holds.
func (w *readWork) recipient() (id any, held int64) {
	if w.request != nil {
		if r, ok := w.request.submission.Caller.(memory.Recipient); ok {
			return r.Connection()
		}
	}
	return nil, 0
}

// Keep implements mvcc.Meter.
func (m *readMeter) Keep(total int) error {
	if err := m.cover(memory.RowCost(total)); err != nil {
		m.want = min(4*m.want, m.budget.Max()) // the rest of the read is not known
		return err
	}
	return nil
}

// cover grows the charge to at least total.
func (m *readMeter) cover(total int64) *kv.Error {
	if total <= max(m.free, m.credit.Bytes+m.held) {
		return nil
	}
	if err := m.budget.Check(total); err != nil {
		return err
	}
	if m.charge == nil {
		c := m.budget.Open(memory.Page)
		if m.urgent {
			c = m.budget.OpenUrgent(memory.Page)
		}
		m.charge = &c
	}
	to := min(max(total-m.credit.Bytes, m.held+meterStep), m.budget.Max())
	if err := m.charge.Grow(to - m.held); err != nil {
		if m.credit.Call != nil {
			return m.credit.Call.Lacks(total)
		}
		m.want = to
		return err
	}
	m.held = to
	return nil
}

// end charges the response of a read that has run. It reports false if the read has to wait.
func (m *readMeter) end(x *readWork) bool {
	res := x.read.Result
	// The response to a write with an ID may be that of a commit, which must not be refused.
	if x.request != nil && res.Response != nil && x.read.Task.Known == nil && !x.request.submission.Request.UsesWriteID() {
		if err := m.cover(memory.ResponseCost(res.Response)); err != nil {
			x.read.Result = view.Failed(err)
		}
	}
	x.charge = m.charge
	if x.read.Result.Err != nil {
		x.charge.Release()
	}
	return m.want == 0 || m.urgent
}

// prepareRead notes the credit of a read's caller, and releases the charge for an earlier read of the
// same request, whose result this one replaces.
func (t *requestTable) prepareRead(w *readWork) {
	r := t.get(uint64(w.read.Task.Request))
	if r == nil || r.submission == nil {
		return
	}
	r.charge.Release()
	w.credit, _ = r.submission.Caller.(memory.Credited)
}

// readWaitMax is how long a read waits for memory. The node that forwarded it may hold memory that
// this node's holders wait for; the refusal makes it give that up.
const readWaitMax = 5 * time.Second

// awaitMemory hands a read back to the pool once there is memory for it, or with its refusal.
func (r *readers) awaitMemory(x readWork, bytes int64) {
	r.group.Go(func() {
		ctx, cancel := context.WithTimeout(r.ending, readWaitMax)
		defer cancel()
		client, _ := x.recipient()
		c := r.memory.Open(r.memory.Serving(bytes))
		x.charge, x.refused = &c, c.Wait(ctx, client, bytes) != nil
		r.put([]readWork{x})
	})
}
