package api

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/transport/mux"
)

// jsonExpansion is how many times more memory a response takes as JSON than over gRPC: its values
// exist as bytes, and in base64 in an output buffer that is copied as it grows.
const jsonExpansion = 4

// gatewayCall is the state of one request to the gateway, and the writer of its response.
type gatewayCall struct {
	http.ResponseWriter
	http    *http.ResponseController
	gateway *gateway

	// begin sets the following fields.
	name     string
	method   gatewayMethod
	ctx      context.Context         // carries the caller's identity
	fail     context.CancelCauseFunc // cancels ctx; the cause is the call's error
	exchange *admission.Exchange     // nil unless the call is unary and was admitted
	body     requestBody

	stream *gatewayStream // nil unless the call is a stream
}

type gatewayCallKey struct{}

func gatewayCallOf(ctx context.Context) *gatewayCall {
	return ctx.Value(gatewayCallKey{}).(*gatewayCall)
}

// begin authorizes and charges the call before its body is read, as the gRPC server does. A call
// that is refused reads an empty body, and fails before its handler runs.
func (c *gatewayCall) begin(ctx context.Context, r *http.Request) {
	c.name, _ = runtime.RPCMethod(ctx)
	c.method = c.gateway.methods[c.name]
	c.body.call = c
	ctx = grpc.NewContextWithServerTransportStream(ctx, transportStream(c.name))
	admitted, err := c.admit(ctx)
	if err == nil {
		ctx = admitted
	}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	if err == nil && c.method.unary != nil {
		c.exchange, err = c.gateway.port.Begin(c.ctx, c.name, jsonExpansion)
	}
	if err == nil {
		err = c.body.open(r)
	}
	r.Body = &c.body
	if err != nil {
		c.Header().Set("Connection", "close") // otherwise net/http reads the body before it responds
		c.fail(err)
	}
}

func (c *gatewayCall) admit(ctx context.Context) (context.Context, error) {
	from, _ := peer.FromContext(ctx)
	md, _ := metadata.FromIncomingContext(ctx)
	ctx, err := c.gateway.server.tap(ctx, &tap.Info{FullMethodName: c.name, Header: md})
	// A connection that began as a probe needs a client's slot, even if its caller is not checked.
	if err == nil && userCallOf(ctx) == nil {
		admitted := mux.Admit(from.Addr, false)
		if !admitted {
			err = errTooManyConnections
		}
	}
	return ctx, err
}

// outcome returns the gRPC status of a call whose handler returned err. If the call was canceled
// with a status, such as that of a refusal or an invalid body, the status replaces err, which would
// only report the cancellation.
func (c *gatewayCall) outcome(err error) error {
	if cause := context.Cause(c.ctx); err == nil && cause == nil {
		return nil
	} else if _, isStatus := grpcstatus.FromError(cause); err == nil || cause != nil && isStatus {
		err = cause
	}
	if _, isStatus := grpcstatus.FromError(err); isStatus {
		return err
	}
	return grpcstatus.FromContextError(err).Err()
}

// end waits for the call's goroutines and releases its memory.
func (c *gatewayCall) end() {
	if c.ctx == nil { // no route matched
		return
	}
	c.fail(nil)
	if c.stream != nil {
		if c.body.duplex {
			_ = c.http.SetReadDeadline(time.Now()) // interrupts the goroutine that reads requests
		}
		c.stream.wait()
	}
	if c.exchange != nil {
		c.exchange.End()
	}
	c.body.release()
}

// Write implements http.ResponseWriter. It hides errors, which the generated code would log. After
// an error, net/http cancels the call's context.
func (c *gatewayCall) Write(b []byte) (int, error) {
	if c.ctx != nil {
		defer c.gateway.port.Transfer(c.ctx, len(b))()
	}
	// Transfer ignores a short response. Over HTTP/2, a client that reads none could keep the charges
	// of a thousand calls indefinitely.
	if c.exchange != nil && len(b) <= memory.LongBodyBytes {
		_ = c.http.SetWriteDeadline(time.Now().Add(httpTimeout))
	}
	_, _ = c.ResponseWriter.Write(b)
	return len(b), nil
}

// Flush implements http.Flusher.
func (c *gatewayCall) Flush() { _ = c.http.Flush() } // see Write

// gatewayConn is the connection of the generated code. It runs the gatewayCall of a context.
type gatewayConn struct{}

// Invoke implements grpc.ClientConnInterface.
func (gatewayConn) Invoke(ctx context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	c := gatewayCallOf(ctx)
	c.body.received()
	if c.ctx.Err() != nil {
		return c.outcome(nil)
	}
	decode := func(into any) error { return share(into, request) }
	response, err := c.exchange.Run(c.method.service, c.method.unary, decode, c.gateway.server.unary)
	if err != nil {
		return c.outcome(err)
	}
	return share(reply, response)
}

// share sets the fields of the empty message to to those of from, without copying their contents.
func share(to, from any) error {
	a, _ := to.(proto.Message)
	b, _ := from.(proto.Message)
	if a == nil || b == nil || a.ProtoReflect().Descriptor() != b.ProtoReflect().Descriptor() {
		return grpcstatus.Errorf(codes.Internal, "the gateway expected a %T, but got a %T: report this", to, from)
	}
	b.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		a.ProtoReflect().Set(f, v)
		return true
	})
	return nil
}

// transportStream gives grpc.Method the full name of a call's method.
type transportStream string

var errNoMetadata = errors.New("the gateway sends no response metadata")

// Method implements grpc.ServerTransportStream.
func (s transportStream) Method() string { return string(s) }

// SetHeader implements grpc.ServerTransportStream.
func (transportStream) SetHeader(metadata.MD) error { return errNoMetadata }

// SendHeader implements grpc.ServerTransportStream.
func (transportStream) SendHeader(metadata.MD) error { return errNoMetadata }

// SetTrailer implements grpc.ServerTransportStream.
func (transportStream) SetTrailer(metadata.MD) error { return errNoMetadata }
