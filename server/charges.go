package server

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/internal/admission"
	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/wire"
)

// portOf describes the port of a backend that has a memory budget, as a host does. Otherwise
// nothing is charged.
func portOf(b router.Backend) *admission.Port {
	p := &admission.Port{}
	if h, ok := b.(interface{ Port() admission.Port }); ok {
		*p = h.Port()
	}
	p.Status = func(err *kv.Error) error { return wire.Status(err) }
	// A scan reads one page ahead, and encodes a third.
	p.Pages = map[string]int64{kvpb.KV_Scan_FullMethodName: 3 * kv.ScanPageBytesMax}
	// Admin calls are needed most when memory is short, so only long bodies of theirs are charged.
	p.Exempt = map[string]bool{}
	for _, m := range kvpb.Admin_ServiceDesc.Methods {
		p.Exempt["/"+kvpb.Admin_ServiceDesc.ServiceName+"/"+m.MethodName] = true
	}
	return p
}

// requestBytes is the memory of a request in flight beside its body. It covers a short response.
const requestBytes = 2 << 10

// charges are what one request of a stream holds until its reply is sent.
type charges struct {
	body, response memory.Charge
	held           int64 // the part of stream.held that is for this request
}

// upload is the long message that the receiver has just read or skipped.
type upload struct {
	charge  memory.Charge
	refusal *kv.Error // not nil: the body was skipped
}

func (u *upload) admitted() bool { return u.charge != memory.Charge{} }

func (u *upload) end() {
	u.charge.Release()
	*u = upload{}
}

// meter admits the long messages of a stream. Only the receiving goroutine uses it.
type meter struct {
	stream *stream
	ended  context.Context
}

// wait waits for the memory of a long message. Nothing else is read from the stream meanwhile, which
// is why clients send long requests on a connection of their own.
func (m meter) wait(ctx context.Context, bytes int) *kv.Error {
	b, u := m.stream.server.port.Budget, &m.stream.receiver.upload
	cost := memory.BodyCopies * int64(bytes)
	u.charge = b.Open(b.Serving(cost))
	return u.charge.Wait(ctx, m.stream, cost)
}

// Admit implements wire.Meter.
func (m meter) Admit(bytes int) bool {
	ctx, cancel := context.WithTimeout(m.ended, memory.WaitMax)
	defer cancel()
	m.stream.receiver.upload.refusal = m.wait(ctx, bytes)
	return m.stream.receiver.upload.refusal == nil
}

// Stalled implements wire.Meter.
func (m meter) Stalled(bytes int, took time.Duration) bool {
	return m.stream.server.port.Budget.Stalled(int64(bytes), took)
}

// overPipe are the batches of a pipe.
type pipeTransport struct{ *wire.Pipe }

func (p pipeTransport) Recv(m meter) ([]byte, error) { return p.RecvMetered(memory.LongBodyBytes, m) }

// charge charges a request whose body has n bytes.
func (s *stream) charge(o *streamRequest, n int) *kv.Error {
	b, c := s.server.port.Budget, &o.charges
	cost := memory.BodyCopies * int64(n)
	if u := &s.receiver.upload; u.admitted() {
		u.charge.Move(&c.body, cost)
		return nil
	}
	cost += requestBytes
	if o.Request.IsLongPoll() {
		c.body = b.Open(memory.Standing)
		return c.body.Grow(cost)
	}
	if c.body = b.Open(memory.Small); s.held.Load() > b.Share() || c.body.Grow(cost) != nil {
		c.body = b.Open(memory.Page)
		if err := c.body.Grow(cost); err != nil {
			return err
		}
	}
	c.held = cost
	s.held.Add(cost)
	return nil
}

// chargeResponse charges a response that exists already. A long one was charged by the reader that
// made it, which releases its charge after this.
func (s *stream) chargeResponse(o *streamRequest, a *kv.Response) {
	cost := memory.ResponseCost(a)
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

// release ends the charges of a request; nil stands for a reply that has none.
func (s *stream) release(c *charges) {
	if c != nil {
		c.body.Release()
		c.response.Release()
		s.held.Add(-c.held)
		c.held = 0
	}
}

// Connection implements memory.Recipient.
func (o *streamRequest) Connection() (id any, held int64) { return o.stream, o.stream.held.Load() }
