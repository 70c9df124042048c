package httpapi

import (
	"context"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/server/api"
)

// keepaliveEvery is how long a stream stays silent before it sends a space. JSON parsers skip the
// space, proxies keep the connection, and clients can tell a quiet node from a dead one.
const keepaliveEvery = 5 * time.Second

// lineStream sends the responses of a streaming method as lines of JSON.
type lineStream struct {
	grpc.ServerStream // nil; the handlers use only the methods below
	exchange          *exchange
	ctx               context.Context

	mu        sync.Mutex
	keepalive *time.Timer // nil until the first response
	ended     bool
}

// stream serves a streaming method. It returns an error that precedes the first response, and sends
// a later one as the last line.
func (x *exchange) stream(ctx context.Context, method api.Method) error {
	s := &lineStream{exchange: x, ctx: ctx}
	err := method.Stream(method.Service, s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	if s.keepalive == nil {
		return err
	}
	s.keepalive.Stop()
	if err != nil {
		last, _ := describe(err)
		_ = x.control.SetWriteDeadline(transferDeadline(0))
		_ = encode(x.w, last) // fails only if the client has disconnected
	}
	return nil
}

// Context implements grpc.ServerStream.
func (s *lineStream) Context() context.Context { return s.ctx }

// RecvMsg implements grpc.ServerStream.
func (s *lineStream) RecvMsg(m any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return io.EOF
	}
	return s.exchange.bind(m)
}

// SendMsg implements grpc.ServerStream.
func (s *lineStream) SendMsg(m any) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keepalive == nil {
		h := s.exchange.w.Header()
		h.Set("Content-Type", "application/x-ndjson")
		h.Set("X-Accel-Buffering", "no")                 // otherwise nginx holds the lines back
		h.Set("Cache-Control", "no-store, no-transform") // HAProxy's compression holds back the end of a line
		s.keepalive = time.AfterFunc(keepaliveEvery, s.sendSpace)
	}
	if err := encode(s.exchange.w, m.(proto.Message)); err != nil {
		return err
	}
	return s.flush()
}

func (s *lineStream) sendSpace() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ended {
		_, _ = io.WriteString(s.exchange.w, " ") // after an error, net/http cancels the call
		_ = s.flush()
	}
}

// flush sends what has been written. s.mu must be held.
func (s *lineStream) flush() error {
	err := s.exchange.control.Flush()
	s.keepalive.Reset(keepaliveEvery)
	return err
}
