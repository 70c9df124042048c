package api

import (
	"context"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/wire"
)

// gatewayStream connects a stream's handler to the generated code, for which it is the client's
// end. It buffers nothing, so a client that does not read blocks the handler as it would over gRPC.
type gatewayStream struct {
	call      *gatewayCall
	requests  chan any
	closed    chan struct{} // closed when the body has ended
	responses chan mem.BufferSlice
	done      chan struct{} // closed when the handler has returned
	err       error         // the call's outcome; valid once done is closed

	// The response that is being written, and the charge for its decoded copy and its JSON.
	writing  mem.BufferSlice
	expanded memory.Charge
}

// NewStream implements grpc.ClientConnInterface. It never fails, because the generated code would
// log the error. A refusal is the stream's first response instead.
func (gatewayConn) NewStream(
	ctx context.Context, _ *grpc.StreamDesc, _ string, _ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	c := gatewayCallOf(ctx)
	s := &gatewayStream{
		call:      c,
		requests:  make(chan any),
		responses: make(chan mem.BufferSlice),
		done:      make(chan struct{}),
		closed:    make(chan struct{}),
		expanded:  c.gateway.port.Budget.Open(memory.Bulk),
	}
	c.stream = s
	go s.run() // gatewayCall.end waits for it
	return s, nil
}

func (s *gatewayStream) run() {
	c, m := s.call, s.call.method
	var err error
	if c.ctx.Err() == nil {
		info := &grpc.StreamServerInfo{FullMethod: c.name, IsClientStream: m.stream.ClientStreams, IsServerStream: true}
		err = c.gateway.server.stream(m.service, handlerStream{s}, info, m.stream.Handler)
	}
	s.err = c.outcome(err)
	c.fail(nil)
	close(s.done)
}

// wait returns once the handler has returned and the body is no longer read.
func (s *gatewayStream) wait() {
	s.written()
	<-s.done
	<-s.closed
}

// written releases the previous response. Its handler keeps it charged until then.
func (s *gatewayStream) written() {
	s.writing.Free()
	s.writing = nil
	s.expanded.Release()
}

// RecvMsg implements grpc.ClientStream. The generated code calls it once it has written and flushed
// the previous response.
func (s *gatewayStream) RecvMsg(m any) error {
	s.written()
	select {
	case s.writing = <-s.responses:
		if n := s.writing.Len(); n > unchargedBytes {
			s.expanded.Force(jsonExpansion * int64(n))
		}
		return wire.Unmarshal(s.writing, m)
	case <-s.done:
		if s.err == nil {
			return io.EOF
		}
		return s.err
	}
}

// SendMsg implements grpc.ClientStream. It drops the request if the call has ended.
func (s *gatewayStream) SendMsg(m any) error {
	select {
	case s.requests <- m:
	case <-s.call.ctx.Done():
	}
	return nil
}

// CloseSend implements grpc.ClientStream. The generated code calls it exactly once.
func (s *gatewayStream) CloseSend() error {
	close(s.closed)
	return nil
}

// Context implements grpc.ClientStream and grpc.ServerStream.
func (s *gatewayStream) Context() context.Context { return s.call.ctx }

// Header implements grpc.ClientStream.
func (*gatewayStream) Header() (metadata.MD, error) { return nil, nil }

// Trailer implements grpc.ClientStream.
func (*gatewayStream) Trailer() metadata.MD { return nil }

// handlerStream is the handler's end of a gatewayStream.
type handlerStream struct{ *gatewayStream }

// RecvMsg implements grpc.ServerStream.
func (s handlerStream) RecvMsg(m any) error {
	select {
	case request := <-s.requests:
		return share(m, request)
	case <-s.closed:
		return io.EOF
	case <-s.call.ctx.Done():
		return s.call.outcome(nil)
	}
}

// SendMsg implements grpc.ServerStream.
func (s handlerStream) SendMsg(m any) error {
	encoded, err := wire.Marshal(m)
	if err != nil {
		return err
	}
	select {
	case s.responses <- encoded:
		return nil
	case <-s.call.ctx.Done():
		encoded.Free()
		return s.call.outcome(nil)
	}
}

// SetHeader implements grpc.ServerStream.
func (handlerStream) SetHeader(metadata.MD) error { return errNoMetadata }

// SendHeader implements grpc.ServerStream.
func (handlerStream) SendHeader(metadata.MD) error { return errNoMetadata }

// SetTrailer implements grpc.ServerStream.
func (handlerStream) SetTrailer(metadata.MD) {}
