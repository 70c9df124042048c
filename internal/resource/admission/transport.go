package admission

import (
	"context"
	"encoding/binary"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// rawStream is the part of grpc-go's server stream that reads a message's header and body
// separately. gRPC has no public hook between the two, and RecvMsg opens the flow-control window
// for the whole body. Every test of this package fails if a new release of gRPC drops these
// methods.
type rawStream interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
}

// Receive reads the next message of a call, in place of RecvMsg. Before reading the body, it passes
// the length to admit, which may wait for memory or reject the message. The error is io.EOF if the
// client has closed its side.
func (p *Port) Receive(ctx context.Context, message any, admit func(bytes int) *kv.Error) error {
	s, ok := grpc.ServerTransportStreamFromContext(ctx).(rawStream)
	if !ok {
		return status.Error(codes.Internal, "this build of gRPC cannot read a message in two steps: report this")
	}
	var header [5]byte // gRPC's message prefix: a compression flag and the length
	if err := s.ReadMessageHeader(header[:]); err != nil {
		return err
	}
	n := int(binary.BigEndian.Uint32(header[1:]))
	compressed := header[0] != 0
	switch {
	case compressed && (!p.Gzip || s.RecvCompress() != gzipEncoding):
		return status.Error(codes.Unimplemented, "grpc: compressed messages are not supported")
	case n > p.MessageBytes:
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)",
			n, p.MessageBytes)
	}
	read := p.readPlain
	if compressed {
		read = p.readGzip
	}
	data, err := read(ctx, s, n, admit)
	if err != nil {
		return err
	}
	defer data.Free()
	if err := p.checkElements(data, message); err != nil {
		return p.Status(err)
	}
	if err := p.inspect(ctx, message, data); err != nil {
		return p.Status(err)
	}
	if err := wire.Unmarshal(data, message); err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

// readPlain reads a body of n bytes, once admit has accepted that size.
func (p *Port) readPlain(
	ctx context.Context, s rawStream, n int, admit func(bytes int) *kv.Error,
) (mem.BufferSlice, error) {
	if err := admit(n); err != nil {
		return nil, p.Status(err)
	}
	if n > memory.LongBodyBytes {
		defer p.watch(ctx, int64(n), nil)()
	}
	data, err := s.Read(n)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil, status.Error(codes.Internal, io.ErrUnexpectedEOF.Error())
	}
	return data, err
}

// inspect charges the memory that Port.Inspect reports, until ctx is done.
func (p *Port) inspect(ctx context.Context, message any, data mem.BufferSlice) *kv.Error {
	if p.Inspect == nil {
		return nil
	}
	bytes, err := p.Inspect(message, data)
	if err != nil || bytes == 0 {
		return err
	}
	held, err := p.Budget.TryTake(bytes)
	if err == nil {
		context.AfterFunc(ctx, held.Release)
	}
	return err
}

// watch monitors a message in transit until end is called or the connection closes, and then calls
// ended, unless that is nil.
func (p *Port) watch(ctx context.Context, bytes int64, ended func()) (end func()) {
	conn := clientOf(ctx)
	return p.Budget.Watch(memory.Transfer{
		Timeout: memory.TransferTimeout(bytes), Ended: ended,
		Disconnect: func() { mux.Disconnect(conn) }, Connected: func() bool { return mux.Connected(conn) },
	})
}
