package admission

import (
	"compress/gzip"
	"context"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

const gzipEncoding = "gzip"

// readGzip reads a compressed body of n bytes, and decompresses it once admit has accepted its real
// size. A first pass finds that size without storing anything, because gzip's trailer may lie, and
// describes only the last member. The compressed bytes are charged as those of Queue are.
func (p *Port) readGzip(
	ctx context.Context, s rawStream, n int, admit func(bytes int) *kv.Error,
) (mem.BufferSlice, error) {
	held := p.Budget.Open(memory.Standing)
	defer held.Release()
	packed, err := p.readPlain(ctx, s, n, func(bytes int) *kv.Error { return held.Grow(int64(bytes)) })
	if err != nil {
		return nil, err
	}
	defer packed.Free()
	var size int64
	err = gunzip(packed, func(r io.Reader) (err error) {
		size, err = io.Copy(io.Discard, io.LimitReader(r, int64(p.MessageBytes)+1))
		return err
	})
	if err != nil {
		return nil, err
	}
	if size > int64(p.MessageBytes) {
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: received message after decompression larger than max %d", p.MessageBytes)
	}
	if err := admit(int(size)); err != nil {
		return nil, p.Status(err)
	}
	plain := make(mem.SliceBuffer, size)
	return mem.BufferSlice{plain}, gunzip(packed, func(r io.Reader) error {
		_, err := io.ReadFull(r, plain)
		return err
	})
}

// decompressors are not charged, because no call holds one while it waits.
var decompressors = sync.Pool{New: func() any { return new(gzip.Reader) }}

// gunzip passes the decompressed form of packed to read.
func gunzip(packed mem.BufferSlice, read func(io.Reader) error) error {
	in, z := packed.Reader(), decompressors.Get().(*gzip.Reader)
	defer in.Close()
	defer decompressors.Put(z)
	err := z.Reset(in)
	if err == nil {
		err = read(z)
	}
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to decompress the received message: %v", err)
	}
	return nil
}

// chargeGzip wraps a stream's handler, so that compressed requests are charged while they are decoded.
// A few bytes from the client could otherwise take p.MessageBytes in each of its streams.
func (p *Port) chargeGzip(handler grpc.StreamHandler) grpc.StreamHandler {
	if !p.Gzip {
		return handler
	}
	return func(service any, s grpc.ServerStream) error {
		if raw, ok := grpc.ServerTransportStreamFromContext(s.Context()).(rawStream); ok &&
			raw.RecvCompress() == gzipEncoding {
			s = gzipStream{s, p}
		}
		return handler(service, s)
	}
}

type gzipStream struct {
	grpc.ServerStream
	port *Port
}

// RecvMsg implements grpc.ServerStream.
func (s gzipStream) RecvMsg(m any) error {
	const copies = 2 // the decompressed bytes and the decoded message
	held := s.port.Budget.Open(memory.Standing)
	defer held.Release()
	return s.port.Receive(s.Context(), m, func(bytes int) *kv.Error { return held.Grow(copies * int64(bytes)) })
}
