package admission

import (
	"context"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/resource/memory"
)

// Exchange charges a unary call that arrives by another transport than gRPC's, under the same
// rules. Its owner calls ReserveRequest before it reads the request, then Run, and End once it has
// sent the response.
type Exchange struct{ call call }

// Begin starts an Exchange for the method with the given full name. The transport's encoding
// multiplies the memory of a response by expansion. The caller must call End unless Begin fails.
func (p *Port) Begin(ctx context.Context, method string, expansion int64) (*Exchange, error) {
	x := &Exchange{call: call{port: p, exempt: p.Exempt[method]}}
	x.call.Begin(ctx, p.Budget)
	x.call.Expansion = expansion
	if err := x.call.Small.Grow(callBytes); err != nil {
		return nil, p.Status(err)
	}
	return x, nil
}

// ReserveRequest charges a request of the given size, and waits for the memory if necessary.
func (x *Exchange) ReserveRequest(bytes int) error {
	if err := x.call.reserve(bytes); err != nil {
		return x.call.port.Status(err)
	}
	return nil
}

// ShrinkRequest returns the memory that was reserved beyond the request's actual size.
func (x *Exchange) ShrinkRequest(bytes int) { x.call.ShrinkBody(memory.BodyCopies * int64(bytes)) }

// Run calls a method's handler inside interceptor. decode supplies the request.
func (x *Exchange) Run(
	service any, handler grpc.MethodHandler, decode func(any) error, interceptor grpc.UnaryServerInterceptor,
) (any, error) {
	c := &x.call
	if c.exempt {
		c.End(nil)
		return handler(service, c.Context, decode, interceptor)
	}
	c.interceptor = interceptor
	return handler(service, &c.Call, decode, c.intercept)
}

// End releases the call's memory.
func (x *Exchange) End() { x.call.end() }

// Transfer monitors a message of the given size that is being sent or received, until done is
// called. It disconnects the client of ctx if that stalls while others wait for memory.
func (p *Port) Transfer(ctx context.Context, bytes int) (done func()) {
	if bytes <= trackedBytesMin {
		return func() {}
	}
	return p.watch(ctx, int64(bytes), nil)
}
