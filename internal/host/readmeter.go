package host

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// readMeter charges the memory budget for the rows that one read retains. If the budget is
// exhausted, a read that serves a request drops its result, waits outside the pool, and runs again.
// Other reads fail, because an event loop is waiting for them.
type readMeter struct {
	budget *memory.Budget
	work   *readWork
	charge *memory.Charge // nil until the read retains more than the free allowance
	urgent bool
	free   int64 // bytes allowed without a charge
	credit memory.Credited
	held   int64
	want   int64 // bytes to wait for; 0 if the budget sufficed

	kept     int         // the total of the last call of Keep
	rows     int64       // the number of those calls
	short    bool        // the read must stop once it has kept more than shortBytesMax
	outgrown bool        // it has stopped for that reason
	pace     *pace.Pacer // throttles a large read after each row
}

// shortBytesMax is how much a short read may collect before it moves to the lane for large reads.
// A request does not show how large its values are, and the other reads of a chunk wait for it.
// The last row may exceed the limit, so that a read of one large value is not repeated.
const shortBytesMax = 1 << 20

// errOutgrown aborts a read that exceeds shortBytesMax. It never reaches a client.
var errOutgrown = kv.Errorf(kv.Unavailable, "the read is too large for the lane of short reads")

// meterStep is the minimum growth of a charge, so that most rows take no lock.
const meterStep = 512 << 10

// begin prepares the meter for a read. p is the pacer of its worker.
func (m *readMeter) begin(b *memory.Budget, x *readWork, p *pace.Pacer) {
	*m = readMeter{
		budget: b,
		work:   x,
		charge: x.charge,
		held:   x.charge.Bytes(),
		urgent: x.request == nil,
		free:   memory.SmallBytesMax,
		credit: x.credit,
	}
	m.short = !m.urgent && x.lane() == laneShort
	if x.large {
		m.pace = p
	}
	if _, held := x.recipient(); held > b.Share() { // a client that is not reading gets a smaller allowance
		m.free = memory.SmallBytesMax / 64
	}
}

// recipient returns the identity of the read's client connection and the memory that the connection
// holds.
func (w *readWork) recipient() (id any, held int64) {
	if w.request != nil {
		if r, ok := w.request.submission.Caller.(memory.Recipient); ok {
			return r.Connection()
		}
	}
	return nil, 0
}

// Keep charges the memory budget for the total bytes of rows that the read retains so far. An error
// aborts the read. It implements mvcc.Meter.
func (m *readMeter) Keep(total int) error {
	if m.short && m.kept > shortBytesMax {
		m.outgrown = true
		return errOutgrown
	}
	m.kept = total
	m.rows++
	if m.pace != nil {
		m.pace.Pause()
	}
	if err := m.cover(memory.RowCost(total)); err != nil {
		m.want = min(m.estimate(), m.budget.Max())
		return err
	}
	return nil
}

// estimate returns how much to wait for after the rows so far did not fit in m.want. Too little makes
// the read queue twice, and too much makes it wait until the budget is nearly empty.
func (m *readMeter) estimate() int64 {
	const growthMax = 4
	q := m.work.read.Task.Read
	if q == nil || m.work.waited { // a read that has waited before was underestimated
		return growthMax * m.want
	}
	expected := m.want * max(int64(len(q.Keys)), m.rows) / m.rows
	return min(expected+expected/16, growthMax*m.want)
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
		// If the caller has reserved memory for this read, the read must not wait for more (rule
		// M4). Leaving m.want at 0 makes it fail, and the call starts again (rule M3).
		if m.credit.Call != nil {
			return m.credit.Call.Lacks(total)
		}
		m.want = to
		return err
	}
	m.held = to
	return nil
}

// Executed charges the budget for the response of the read, or drops it. Not every read calls Keep,
// so a chunk could otherwise collect dozens of full pages without a charge. It implements
// node.Meter.
func (m *readMeter) Executed() {
	x := m.work
	res := x.read.Result
	// The response to a write with an ID may report a commit, so it must not be rejected.
	if x.request != nil && res.Response != nil && x.read.Task.Known == nil &&
		!x.request.submission.Request.UsesWriteID() {
		if err := m.cover(memory.ResponseCost(res.Response)); err != nil {
			x.read.Result = view.Failed(err)
		}
	}
	if x.read.Result.Err != nil {
		m.charge.Release()
	}
}

// end passes the charge to the finished read. It returns false if the read must run again, after a
// wait for memory or in another lane.
func (m *readMeter) end() bool {
	x := m.work
	x.charge = m.charge
	if x.read.Result.Err != nil { // Executed is skipped if the engine cannot be read
		x.charge.Release()
	}
	// An urgent read never waits, because its event loop needs the result or the error.
	return m.want == 0 && !m.outgrown || m.urgent
}

// prepareRead lets a read use the memory that its caller on this node has already reserved. It also
// releases the charge for an earlier read of the same request, whose result this read replaces.
func (t *requestTable) prepareRead(w *readWork) {
	r := t.get(uint64(w.read.Task.Request))
	if r == nil || r.submission == nil {
		return
	}
	r.charge.Release()
	w.credit, _ = r.submission.Caller.(memory.Credited)
}

// readWaitMax is how long a read waits for memory. The timeout breaks deadlocks between nodes: the
// forwarding node may hold memory that requests on this node are waiting for, and it releases that
// memory when the read fails.
const readWaitMax = 5 * time.Second

// awaitMemory waits in a new goroutine until memory is available or the wait times out, and then
// queues the read again.
func (r *readers) awaitMemory(x readWork, bytes int64) {
	x.waited = true
	r.group.Go(func() {
		ctx, cancel := context.WithTimeout(r.ending, readWaitMax)
		defer cancel()
		client, _ := x.recipient()
		c := r.memory.Open(r.memory.Serving(bytes))
		x.charge = &c
		x.refused = c.Wait(ctx, memory.ForRead, client, bytes) != nil
		r.put([]readWork{x})
	})
}
