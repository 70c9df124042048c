// Package admission charges the calls of a gRPC server to the node's memory budget. It charges each
// call's fixed overhead, its request before the body is read, and its response until the transport
// has sent it. It also throttles bursts of new connections and long-lived calls.
package admission

import (
	"context"
	"errors"
	"io"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// callBytes is the fixed memory overhead of a call in flight: a goroutine's stack, the stream and
// its contexts.
const callBytes = 16 << 10

// Port configures how the calls of one gRPC server are charged to a memory budget. The server must
// use the codec of wire.ServerOptions.
type Port struct {
	Budget *memory.Budget
	Pacing *pace.Controller
	// Shedder, if set, admits the unary calls of the methods for which StartsWork is true.
	Shedder    Shedder
	StartsWork func(method string) bool
	// Overloaded reports whether the error of such a call, which may be nil, is the refusal of an overload.
	Overloaded func(error) bool
	// MessageBytes is the server's maximum request size, and WindowBytes its flow-control window
	// per stream. gRPC buffers up to WindowBytes of a request that is waiting for memory.
	MessageBytes, WindowBytes int
	// ElementsMax limits the number of elements in all lists of a request, unless it is 0. It must be
	// 0 if a request can contain a message of its own type.
	ElementsMax int
	// Status converts a rejection by the budget to the gRPC error that this server's clients
	// expect.
	Status func(*kv.Error) error
	// Exempt lists, by full name, the methods that are charged only while a unary request is being
	// read. Examples are methods that wait indefinitely and do their own accounting.
	Exempt map[string]bool
	// Pages maps the full name of each method that streams a paginated result to the bytes reserved
	// for the duration of a call.
	Pages map[string]int64
	// Inspect, if set, sees each encoded request. It returns the memory that decoding needs beyond
	// the charge for the request's size, which is then charged until the call ends.
	Inspect func(request any, data mem.BufferSlice) (int64, *kv.Error)
	// Gzip allows compressed requests, which are limited and charged by their decompressed size. The
	// server must accept that encoding.
	Gzip bool
}

// Registrar wraps r so that the calls of all services registered through it are charged to the
// memory budget.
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

// RegisterService registers a service after wrapping its handlers, so that their calls are charged
// to the memory budget.
func (r registrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	d := *desc
	d.Methods = nil
	d.Streams = nil
	for _, m := range desc.Methods {
		m.Handler = r.port.unary(m.Handler, r.port.Exempt["/"+d.ServiceName+"/"+m.MethodName])
		d.Methods = append(d.Methods, m)
	}
	for _, s := range desc.Streams {
		s.Handler = limitQueue(r.port.Stream("/"+d.ServiceName+"/"+s.StreamName, r.port.chargeGzip(s.Handler)))
		d.Streams = append(d.Streams, s)
	}
	r.next.RegisterService(&d, service)
}

// clientOf returns the local address of a call's connection. With a mux.Listener, that address
// identifies the connection.
func clientOf(ctx context.Context) net.Addr {
	if p, ok := peer.FromContext(ctx); ok {
		return p.LocalAddr
	}
	return nil
}

// call holds the memory charges and the handler of one unary gRPC call.
type call struct {
	memory.Call
	port        *Port
	interceptor grpc.UnaryServerInterceptor
	handler     grpc.UnaryHandler
	exempt      bool
	bytes       int   // of the request
	upload      *Turn // lasts until the call ends
}

func (c *call) end() {
	c.upload.End()
	c.End(nil)
}

func (p *Port) unary(handler grpc.MethodHandler, exempt bool) grpc.MethodHandler {
	return func(
		service any, ctx context.Context, _ func(any) error, interceptor grpc.UnaryServerInterceptor,
	) (any, error) {
		c := &call{port: p, interceptor: interceptor, exempt: exempt}
		c.Begin(ctx, p.Budget)
		defer c.end()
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
		return wire.Tracked{Message: response, Sent: p.watch(ctx, held.Bytes(), held.Release)}, nil
	}
}

// trackedBytesMin is the charge above which a response stays charged until the transport has sent
// it. Smaller responses fit in any client's flow-control window and are sent immediately.
const trackedBytesMin = 64 << 10

// decode charges the memory budget for the request, waiting if necessary, and then reads it.
func (c *call) decode(request any) error {
	err := c.port.Receive(c.Context, request, c.reserve)
	if errors.Is(err, io.EOF) {
		return status.Error(codes.Internal, "a unary call came without its request")
	}
	return err
}

// reserve charges the memory budget for a request of the given size, waiting if necessary.
func (c *call) reserve(bytes int) *kv.Error {
	c.bytes = bytes
	cost := memory.BodyCopies * int64(bytes)
	// The fixed charge of a call covers a tiny request. A small one that finds no room in its class
	// is not rejected, but queues like a large one.
	if bytes <= memory.LongBodyBytes && (cost < callBytes/4 || c.Small.Grow(cost) == nil) {
		return nil
	}
	return c.port.Queue(c.Context, bytes, func(ctx context.Context) (err *kv.Error) {
		// Queue has charged the call as Standing for the duration of the wait.
		c.Small.Release()
		if bytes > memory.LongBodyBytes && !c.exempt && c.upload == nil {
			if c.upload, err = c.port.AwaitUpload(ctx, 0, bytes, timeoutOf(c.Context)); err != nil {
				return err
			}
		}
		return c.WaitForBody(ctx, clientOf(ctx), cost)
	})
}

// Queue calls wait, which waits for the memory of a request of the given size, with a timeout of
// memory.WaitMax. Meanwhile the call and the part of the request that gRPC buffers are charged to
// class memory.Standing, so that waiting calls never use up the memory reserved for small ones.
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

// intercept calls run inside the server's own interceptor, so that the interceptor sees a call only
// once even if run restarts the handler.
func (c *call) intercept(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (_ any, err error) {
	if p := c.port; p.Shedder != nil && p.StartsWork(info.FullMethod) {
		done, refusal := p.Shedder.AdmitCall(ctx, c.bytes, timeoutOf(ctx))
		if refusal != nil {
			return nil, p.Status(refusal)
		}
		defer func() { done(p.Overloaded(err)) }()
	}
	c.handler = handler
	if c.interceptor == nil {
		return c.run(ctx, request)
	}
	return c.interceptor(ctx, request, info, c.run)
}

// run calls the handler. If that fails because its responses exceeded the memory budget, run waits
// for enough memory and calls it again.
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

// Stream wraps the handler of the streaming method with the given full name, so that its calls are
// charged to the memory budget.
func (p *Port) Stream(name string, handler grpc.StreamHandler) grpc.StreamHandler {
	if p.Exempt[name] {
		return handler
	}
	pages := p.Pages[name]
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

// pagedStream is a stream that holds memory for its pages. Its client is disconnected if it stops
// reading while others wait for memory.
type pagedStream struct {
	grpc.ServerStream
	port *Port
}

// SendMsg sends a message, and disconnects the client if it stalls while others wait for memory.
func (s pagedStream) SendMsg(m any) error {
	defer s.port.watch(s.Context(), 0, nil)()
	return s.ServerStream.SendMsg(m)
}
