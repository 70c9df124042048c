package admission

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/wire"
)

// markEvery is half the number of messages of one stream that gRPC may hold. gRPC itself limits only
// their encoded size, to 64 KiB. Each also takes about 400 bytes of memory, so the small messages
// for a client that has stopped reading would take up to a MiB.
const markEvery = 32

// limitQueue wraps a handler, so that its stream's fixed charge covers the unsent messages.
func limitQueue(handler grpc.StreamHandler) grpc.StreamHandler {
	return func(service any, s grpc.ServerStream) error { return handler(service, &markedStream{ServerStream: s}) }
}

// markedStream tracks one in every markEvery messages. Before it queues such a mark, it waits until
// the previous one is written, so gRPC always has messages for a client that keeps reading.
type markedStream struct {
	grpc.ServerStream
	messages int
	written  chan struct{} // closed once the last mark is written; nil before the first
}

// SendMsg implements grpc.ServerStream.
func (s *markedStream) SendMsg(m any) error {
	s.messages++
	if s.messages%markEvery != 0 {
		return s.ServerStream.SendMsg(m)
	}
	if s.written != nil {
		select {
		case <-s.written:
		case <-s.Context().Done():
			return status.FromContextError(s.Context().Err()).Err()
		}
	}
	written := make(chan struct{})
	s.written = written
	return s.ServerStream.SendMsg(wire.Tracked{Message: m, Sent: func() { close(written) }})
}
