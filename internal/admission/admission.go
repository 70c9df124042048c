// Package admission charges the calls of a gRPC server to the node's memory budget: the call itself,
// its request before it is read, and its response until the transport has sent it.
package admission

import (
	"context"
	"errors"
	"io"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/wire"
)

// callBytes is the memory of a call in flight: a goroutine's stack, the stream and its contexts.
const callBytes = 16 << 10

// Port describes a gRPC server. The server must use the codec of wire.ServerOptions.
type Port struct {
	Budget *memory.Budget
	// MessageBytes and WindowBytes are the server's largest request and its stream window. gRPC
	// buffers up to a window of a request that waits.
	MessageBytes, WindowBytes int
	// Status translates a refusal for the port's clients.
	Status func(*kv.Error) error
	// Exempt has the full names of the methods that are not charged beyond the reading of a unary request,
	// such as those that wait indefinitely and charge for themselves.
	Exempt map[string]bool
	// Pages is, by full name, the memory of the streaming methods that send pages until they are done.
	Pages map[string]int64
}

// Registrar returns a registrar whose services are charged.
func (p *Port) Registrar(r grpc.ServiceRegistrar) grpc.ServiceRegistrar {
	if p.Budget == nil {
		return r
	}
	return registrar{p, r}
}

type registrar struct {
	port *Port
	next grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar.
func (r registrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	d := *desc
	d.Methods, d.Streams = nil, nil
	for _, m := range desc.Methods {
		m.Handler = r.port.unary(m.Handler, r.port.Exempt["/"+d.ServiceName+"/"+m.MethodName])
		d.Methods = append(d.Methods, m)
	}
	for _, s := range desc.Streams {
		if name := "/" + d.ServiceName + "/" + s.StreamName; !r.port.Exempt[name] {
			s.Handler = r.port.stream(s.Handler, r.port.Pages[name])
		}
		d.Streams = append(d.Streams, s)
	}
	r.next.RegisterService(&d, service)
}

// clientOf identifies the connection of a call.
func clientOf(ctx context.Context) net.Addr {
	if p, ok := peer.FromContext(ctx); ok {
		return p.LocalAddr
	}
	return nil
}

// call is one unary call.
type call struct {
	memory.Call
	port        *Port
	interceptor grpc.UnaryServerInterceptor
	handler     grpc.UnaryHandler
}

func (p *Port) unary(handler grpc.MethodHandler, exempt bool) grpc.MethodHandler {
	return func(service any, ctx context.Context, _ func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		c := &call{port: p, interceptor: interceptor}
		c.Begin(ctx, p.Budget)
		defer c.End(nil)
		if exempt {
			return handler(service, ctx, func(request any) error {
				defer c.End(nil)
				return c.decode(request)
			}, interceptor)
		}
		if err := c.Small.Grow(callBytes); err != nil {
			return nil, p.Status(err)
		}
		response, err := handler(service, &c.Call, c.decode, c.intercept)
		if err != nil || c.Gathered() <= trackedBytesMin {
			return response, err
		}
		var held memory.Charge
		c.End(&held)
		t := p.watch(ctx, held.Bytes(), held.Release)
		return wire.Tracked{Message: response, Sent: t.finish}, nil
	}
}

// trackedBytesMin is the charge from which a response is followed through the transport. Shorter ones
// fit the smallest window that a client can have, and leave at once.
const trackedBytesMin = 64 << 10

// decode reads the request, once there is memory for it.
func (c *call) decode(request any) error {
	err := c.port.Receive(c.Context, request, func(bytes int) *kv.Error {
		cost := memory.BodyCopies * int64(bytes)
		if bytes <= memory.LongBodyBytes && (cost < callBytes/4 || c.Small.Grow(cost) == nil) {
			return nil
		}
		return c.port.Queue(c.Context, bytes, func(ctx context.Context) *kv.Error {
			c.Small.Release()
			return c.WaitForBody(ctx, clientOf(ctx), cost)
		})
	})
	if errors.Is(err, io.EOF) {
		return status.Error(codes.Internal, "a unary call came without its request")
	}
	return err
}

// Queue runs a wait for the memory of a request. Meanwhile the call, and what gRPC buffers of the
// request, count as standing memory: however many wait, small calls find room.
func (p *Port) Queue(ctx context.Context, bytes int, wait func(context.Context) *kv.Error) *kv.Error {
	if err := p.Budget.Check(memory.BodyCopies * int64(bytes)); err != nil {
		return err
	}
	buffered, err := p.Budget.TryTake(callBytes + int64(min(bytes, p.WindowBytes)))
	if err != nil {
		return err
	}
	defer buffered.Release()
	ctx, cancel := context.WithTimeout(ctx, memory.WaitMax)
	defer cancel()
	return wait(ctx)
}

// intercept puts run behind the server's own interceptor, which then sees a call only once.
func (c *call) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if c.handler = handler; c.interceptor == nil {
		return c.run(ctx, request)
	}
	return c.interceptor(ctx, request, info, c.run)
}

// run runs the handler until its responses have fitted the budget.
func (c *call) run(ctx context.Context, request any) (any, error) {
	for {
		response, err := c.handler(ctx, request)
		if err == nil {
			return response, nil
		}
		switch again, refusal := c.Restart(clientOf(ctx)); {
		case refusal != nil:
			return nil, c.port.Status(refusal)
		case !again:
			return nil, err
		}
	}
}

func (p *Port) stream(handler grpc.StreamHandler, pages int64) grpc.StreamHandler {
	return func(service any, s grpc.ServerStream) error {
		open, err := p.Budget.TryTake(callBytes)
		if err != nil {
			return p.Status(err)
		}
		defer open.Release()
		if pages == 0 {
			return handler(service, s)
		}
		ctx, cancel := context.WithTimeout(s.Context(), memory.WaitMax)
		held, err := p.Budget.Take(ctx, clientOf(ctx), min(pages, p.Budget.Max()))
		cancel()
		if err != nil {
			return p.Status(err)
		}
		defer held.Release()
		return handler(service, pagedStream{s, p})
	}
}

// pagedStream is a stream that holds bulk memory, so its client has to keep reading.
type pagedStream struct {
	grpc.ServerStream
	port *Port
}

// SendMsg implements grpc.ServerStream.
func (s pagedStream) SendMsg(m any) error {
	defer s.port.watch(s.Context(), 0, func() {}).finish()
	return s.ServerStream.SendMsg(m)
}
