package server

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// portOf returns the admission settings of the native services, within the backend's limits.
func portOf(b Backend) *admission.Port {
	p := new(b.Port())
	p.Status = func(err *kv.Error) error { return wire.Status(err) }
	p.StartsWork = api.StartsWork
	p.Overloaded = api.Overloaded
	p.ElementsMax = 2 * kv.CommitKeysMax // a commit has its keys, and at most one part or keyspace for each
	// A scan holds the current page, reads one page ahead, and encodes a third.
	p.Pages = map[string]int64{kvpb.KV_Scan_FullMethodName: 3 * kv.ScanPageBytesMax}
	// Admin calls are needed most when memory is short, so only their large bodies are charged.
	p.Exempt = map[string]bool{}
	for _, m := range kvpb.Admin_ServiceDesc.Methods {
		p.Exempt["/"+kvpb.Admin_ServiceDesc.ServiceName+"/"+m.MethodName] = true
	}
	return p
}

// requestBytes is the memory overhead of an in-flight request, in addition to its body. It also
// covers a small response.
const requestBytes = 2 << 10

// charges is the memory that one request of a stream holds until its reply is sent.
type charges struct {
	body, response   memory.Charge
	held             int64 // this request's share of stream.held
	upload, download *admission.Turn
}

// upload tracks the large message that the receiver has just read or skipped.
type upload struct {
	charge  memory.Charge
	refusal *kv.Error       // set if the body was skipped
	began   time.Time       // when its first bytes arrived, from which its timeout counts
	turn    *admission.Turn // passes to the request

	// The following fields are set once the first of several chunks has been read.
	pace    *pace.Pacer
	unwatch func()
	stalled atomic.Bool
}

func (u *upload) admitted() bool { return u.charge != memory.Charge{} }

func (u *upload) end() {
	if u.unwatch != nil {
		u.unwatch()
	}
	u.turn.End()
	u.charge.Release()
	*u = upload{}
}

// meter admits the large messages of a stream to the memory budget. Only the receiving goroutine
// uses it.
type meter struct {
	stream *stream
	ended  context.Context
}

// wait blocks until memory for a large message is available. Nothing else is read from the stream
// in the meantime, which is why clients send large requests on a separate connection.
func (m meter) wait(ctx context.Context, bytes int) *kv.Error {
	b, u := m.stream.server.port.Budget, &m.stream.receiver.upload
	cost := memory.BodyCopies * int64(bytes)
	u.charge = b.Open(b.Serving(cost))
	return u.charge.Wait(ctx, memory.ForRequest, m.stream, cost)
}

// Admit waits for the turn and the memory of a large request before its body is read. It returns false,
// and records the error, if the body must be skipped. It implements wire.Meter.
func (m meter) Admit(bytes int, timeout time.Duration, p kv.PartitionID) bool {
	u := &m.stream.receiver.upload
	u.began = time.Now()
	timeout = cmp.Or(timeout, kv.RequestTimeoutDefault)
	turn, err := m.stream.server.port.AwaitUpload(m.ended, p, bytes, timeout)
	if err == nil {
		u.turn = turn
		waitMax := min(overload.WaitMax(timeout), memory.WaitMax)
		ctx, cancel := context.WithTimeout(m.ended, waitMax)
		defer cancel()
		if err = m.wait(ctx, bytes); memory.Refused(err) {
			err = err.WithRetryAfter(waitMax)
		}
	}
	u.refusal = err
	return err == nil
}

// Received is called after each chunk of a large message is read. It throttles the upload while the
// CPUs are busy, and returns false if the client has stalled and must be disconnected. It
// implements wire.Meter.
func (m meter) Received(step, length int, took time.Duration) bool {
	port, u := m.stream.server.port, &m.stream.receiver.upload
	if u.pace == nil {
		u.pace = port.Pacing.Pacer(pace.Commit, m.ended.Done())
		u.unwatch = port.Budget.Watch(memory.Transfer{
			Timeout: memory.TransferTimeout(int64(length)) - took, Disconnect: func() { u.stalled.Store(true) },
		})
	}
	u.pace.Transferred(step)
	return !u.stalled.Load()
}

// pipeTransport carries batches over a pipe connection.
type pipeTransport struct{ *wire.Pipe }

func (p pipeTransport) Recv(m meter) ([]byte, error) { return p.Pipe.Recv(memory.LongBodyBytes, m) }

// charge charges the memory budget for a request whose body has n bytes.
//
// It never waits, because that would hold up the other frames of the stream. A long poll takes
// standing memory, so that watchers cannot use up the floor of small requests. A stream that holds
// more than its share of that floor is charged to the page class instead (rule M5), except for the
// requests that finish its work.
func (s *stream) charge(o *streamRequest, n int) *kv.Error {
	b, c := s.server.port.Budget, &o.charges
	cost := memory.BodyCopies * int64(n)
	if u := &s.receiver.upload; u.admitted() {
		u.charge.Move(&c.body, cost)
		c.upload = u.turn
		u.turn = nil
		return nil
	}
	cost += requestBytes + portionBytes*int64(len(o.Request.Portions()))
	if o.Request.IsLongPoll() {
		c.body = b.Open(memory.Standing)
		return c.body.Grow(cost)
	}
	c.body = b.Open(memory.Small)
	if s.held.Load() > b.Share() && o.Request.Precedence() != kv.Finishing || c.body.Grow(cost) != nil {
		c.body = b.Open(memory.Page)
		if err := c.body.Grow(cost); err != nil {
			return err
		}
	}
	c.held = cost
	s.held.Add(cost)
	return nil
}

// chargeResponse ends the request's admission, or extends it until a large response has been sent. It
// charges the memory budget for that response, which is already allocated. A large
// response was charged by the reader that produced it, which releases its charge afterward.
func (s *stream) chargeResponse(o *streamRequest, a *kv.Response) {
	cost := memory.ResponseCost(a)
	switch {
	case o.Admission == nil:
	case cost > memory.SmallBytesMax: // sending it may cost more than reading it did
		o.charges.download = admission.NewTurn(o.Admission)
	default:
		o.Admission.Done()
	}
	if cost <= requestBytes/2 {
		return
	}
	b, c := s.server.port.Budget, &o.charges
	c.held += cost
	class := memory.Small
	if s.held.Add(cost) > b.Share() || cost > memory.SmallBytesMax {
		class = memory.Page
	}
	c.response = b.Open(class)
	c.response.Force(cost)
}

// release returns a request's memory to the budget. c is nil for a reply without charges.
func (s *stream) release(c *charges) {
	if c != nil {
		c.upload.End()
		c.download.End()
		c.body.Release()
		c.response.Release()
		s.held.Add(-c.held)
		c.held = 0
	}
}

// Connection returns the request's stream and the bytes charged for that stream. It implements
// memory.Recipient.
func (o *streamRequest) Connection() (id any, held int64) { return o.stream, o.stream.held.Load() }
