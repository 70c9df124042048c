package api

import (
	"context"
	"errors"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

const (
	// lastingBytes is the memory of a lasting call that has nothing buffered: the stacks of its
	// goroutines, its contexts and its stream.
	lastingBytes = 48 << 10
	// LastingRequestBytesMax limits the request of a stream or of a call that waits for its turn,
	// which stays in memory until the call ends. It allows for three keys.
	LastingRequestBytesMax = memory.LongBodyBytes
)

var errDraining = kv.Errorf(kv.Unavailable, "the node is stopping").WithRemedy(": try another node")

// call is one call in progress. The gate finds it in the context of each request.
type call struct {
	guard   *access.Guard
	caller  access.Caller
	client  *usage.Caller
	lasting *lasting // nil for a call that has a deadline and a memory.Call
}

type callKey struct{}

func callOf(ctx context.Context) *call {
	c, _ := ctx.Value(callKey{}).(*call)
	return c
}

// wrap returns a copy of d whose handlers run inside a call.
func (s *Service) wrap(d *grpc.ServiceDesc) *grpc.ServiceDesc {
	wrapped := *d
	wrapped.Methods = nil
	wrapped.Streams = nil
	for _, m := range d.Methods {
		m.Handler = s.unary(m.Handler, s.port.Exempt[fullName(d, m.MethodName)])
		wrapped.Methods = append(wrapped.Methods, m)
	}
	for _, m := range d.Streams {
		m.Handler = s.stream(m.Handler)
		wrapped.Streams = append(wrapped.Streams, m)
	}
	return &wrapped
}

// unary wraps a handler. The call begins inside the server's interceptor, which may run it again
// once it has obtained more memory.
func (s *Service) unary(generated grpc.MethodHandler, waits bool) grpc.MethodHandler {
	return func(
		service any, ctx context.Context, decode func(any) error, outer grpc.UnaryServerInterceptor,
	) (any, error) {
		return generated(service, ctx, decode,
			func(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
				ctx = s.metered(ctx, info.FullMethod) // a second run must not be refused for the first
				inside := func(ctx context.Context, request any) (response any, _ error) {
					err := s.run(ctx, waits, func(ctx context.Context) (err error) {
						if waits {
							if err := callOf(ctx).lasting.keep(proto.Size(request.(proto.Message))); err != nil {
								return err
							}
						}
						response, err = s.handle(ctx, request, handler)
						return err
					})
					return response, err
				}
				if outer == nil {
					return inside(ctx, request)
				}
				return outer(ctx, request, info, inside)
			})
	}
}

// handle runs a unary handler, and deals with the fields that several requests have in common.
func (s *Service) handle(ctx context.Context, request any, handler grpc.UnaryHandler) (any, error) {
	if err := checkBlanks(request.(proto.Message).ProtoReflect()); err != nil {
		return nil, err
	}
	if err := bindIdempotencyKey(ctx, request.(proto.Message)); err != nil {
		return nil, err
	}
	if err := s.checkID(ctx, request); err != nil {
		return nil, err
	}
	response, err := handler(ctx, request)
	if err != nil {
		return nil, err
	}
	return response, s.checkID(ctx, request)
}

func (s *Service) stream(generated grpc.StreamHandler) grpc.StreamHandler {
	return func(service any, transport grpc.ServerStream) error {
		return s.run(s.metered(transport.Context(), ""), true, func(ctx context.Context) error {
			return generated(service, &callStream{ServerStream: transport, ctx: ctx, service: s})
		})
	}
}

// metered returns the context in which a call is counted, limited and audited.
func (s *Service) metered(ctx context.Context, method string) context.Context {
	return s.meter.CallerOf(ctx, s.guard.CallerOf(ctx).Rights()).Calling(method).Context(ctx)
}

// run calls handler with a context that identifies the caller, and converts its error to a Failure.
func (s *Service) run(ctx context.Context, lasts bool, handler func(context.Context) error) error {
	c := &call{guard: s.guard, caller: s.guard.CallerOf(ctx), client: usage.FromContext(ctx)}
	if err := c.caller.Rights().Known(); err != nil {
		return Fail(s.guard.Refused(c.client.Denied(err)))
	}
	if s.draining.Err() != nil {
		return Fail(errDraining)
	}
	ctx = context.WithValue(ctx, callKey{}, c)
	if lasts {
		return c.fail(s.runLasting(ctx, c, handler))
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, kv.RequestTimeoutDefault)
		defer cancel()
	}
	return c.fail(handler(ctx))
}

// fail converts the error of a handler, which may be nil. It replaces whatever errOverLimit has caused.
func (c *call) fail(err error) error {
	if refusal := c.client.Refusal(); err != nil && refusal != nil {
		return Fail(refusal)
	}
	return Fail(err)
}

// runLasting runs a call that has no time limit. It cancels the call when the node drains, when its
// grant is revoked, or when its responses exceed the memory budget.
func (s *Service) runLasting(ctx context.Context, c *call, handler func(context.Context) error) error {
	l := newLasting(s.port.Budget)
	defer l.release()
	if err := l.fixed.Grow(lastingBytes); err != nil {
		return err
	}
	// Deferred calls run in reverse order: the call is canceled, which ends the goroutine that
	// watches its grants, and its memory is released once that has exited.
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, l.cancel = context.WithCancelCause(ctx)
	defer l.cancel(nil)
	defer context.AfterFunc(s.draining, func() { l.cancel(errDraining) })()
	c.lasting = l
	if !c.caller.Unchecked() {
		watching.Go(func() {
			if err := c.caller.Await(ctx, l.recheck); err != nil {
				l.cancel(s.guard.Refused(c.client.Denied(err)))
			}
		})
	}
	err := handler(ctx)
	if why := (*kv.Error)(nil); err != nil && errors.As(context.Cause(ctx), &why) {
		return why
	}
	return err
}

// callStream is the stream that a handler sees.
type callStream struct {
	grpc.ServerStream
	ctx     context.Context
	service *Service
}

// Context returns the context of the call.
func (s *callStream) Context() context.Context { return s.ctx }

// RecvMsg receives a request, which stays charged until the next one arrives.
func (s *callStream) RecvMsg(m any) error {
	received := make(chan error, 1)
	go func() { received <- s.ServerStream.RecvMsg(m) }() // returns at the latest when the handler has
	select {
	case <-s.ctx.Done():
		return s.ctx.Err()
	case err := <-received:
		if err != nil {
			return err
		}
	}
	if err := callOf(s.ctx).lasting.keep(proto.Size(m.(proto.Message))); err != nil {
		return err
	}
	return checkBlanks(m.(proto.Message).ProtoReflect())
}

// SendMsg sends a response. It disconnects a client that stalls while others wait for the memory
// that its call holds (rule M6).
func (s *callStream) SendMsg(m any) error {
	defer s.service.port.Transfer(s.ctx, int(callOf(s.ctx).lasting.buffered()))()
	return s.ServerStream.SendMsg(m)
}

// StartsWork reports whether the method with the given full name reads or writes keys. The other methods
// keep leases and locks, settle outcomes or watch, and an overloaded port still takes them.
func StartsWork(method string) bool {
	if method == apipb.Counters_AddIf_FullMethodName || strings.HasPrefix(method, "/kvd.api.v1.Ranges/") {
		return true
	}
	return strings.HasPrefix(method, "/kvd.api.v1.Keys/") &&
		method != apipb.Keys_Outcome_FullMethodName && method != apipb.Keys_Watch_FullMethodName
}
