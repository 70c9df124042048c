package wire

import (
	"fmt"
	"math/bits"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
)

// ClientOptions returns dial options that make gRPC use this package's buffer pool. gRPC's own pool
// has no sizes between 32 KiB and 1 MiB and zeroes each buffer before use, so a batch of 40 KiB
// would cost 1 MiB of zeroing.
func ClientOptions() []grpc.DialOption {
	return []grpc.DialOption{
		experimental.WithBufferPool(&buffers), grpc.WithDefaultCallOptions(grpc.ForceCodecV2(grpcCodec{})),
	}
}

// ServerOptions is the server's counterpart of ClientOptions.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{experimental.BufferPool(&buffers), grpc.ForceServerCodecV2(grpcCodec{})}
}

// Encoder is a message that encodes itself in protobuf format. It is meant for messages that are
// sent to many receivers.
type Encoder interface {
	EncodedLen() int
	AppendTo(b []byte) []byte
}

// Pieces is a message that is already encoded. The pieces are sent without copying, and must never
// be modified.
type Pieces [][]byte

// grpcCodec is a protobuf codec for gRPC that uses this package's buffer pool.
type grpcCodec struct{}

var _ encoding.CodecV2 = grpcCodec{}

// Name returns the name of gRPC's default codec, because both have the same wire format.
func (grpcCodec) Name() string { return "proto" }

// Tracked wraps a message whose sender needs to know when gRPC has released it.
type Tracked struct {
	Message any
	// Sent is called once the last byte is written or the stream is reset. gRPC may not call it if
	// the connection ends first.
	Sent func()
}

// trackedPool detects when gRPC frees the buffer that holds the last byte of a Tracked message.
type trackedPool struct {
	mem.NopBufferPool
	before mem.Buffer // holds the rest of the message's last buffer; freed along with the last byte
	sent   func()
}

func (p trackedPool) Put(*[]byte) {
	p.before.Free()
	p.sent()
}

// marshalTracked encodes t and moves its last byte into a buffer of its own. When gRPC frees that
// buffer, t.Sent is called.
func (c grpcCodec) marshalTracked(t Tracked) (mem.BufferSlice, error) {
	out, err := c.Marshal(t.Message)
	out = slices.DeleteFunc(out, func(b mem.Buffer) bool { return b.Len() == 0 })
	if len(out) == 0 {
		t.Sent()
		return out, err
	}
	const pooledBytesMin = 1<<10 + 1 // gRPC does not return shorter buffers to their pool
	end := out[len(out)-1]
	last := append(make([]byte, 0, pooledBytesMin), end.ReadOnlyData()[end.Len()-1])
	out[len(out)-1] = mem.SliceBuffer(end.ReadOnlyData()[:end.Len()-1])
	return append(out, mem.NewBuffer(&last, trackedPool{before: end, sent: t.Sent})), nil
}

// Marshal encodes a message as the codec of ServerOptions does. The caller must free the result.
func Marshal(v any) (mem.BufferSlice, error) { return grpcCodec{}.Marshal(v) }

// Unmarshal decodes a message as the codec of ServerOptions does.
func Unmarshal(data mem.BufferSlice, v any) error { return grpcCodec{}.Unmarshal(data, v) }

func (c grpcCodec) Marshal(v any) (mem.BufferSlice, error) {
	if t, ok := v.(Tracked); ok {
		return c.marshalTracked(t)
	}
	if encoded, ok := v.(mem.BufferSlice); ok {
		return encoded, nil
	}
	if pieces, ok := v.(Pieces); ok {
		out := make(mem.BufferSlice, len(pieces))
		for i, p := range pieces {
			out[i] = mem.SliceBuffer(p)
		}
		return out, nil
	}
	if e, ok := v.(Encoder); ok {
		n := e.EncodedLen()
		if mem.IsBelowBufferPoolingThreshold(n) { // gRPC would not return the buffer to the pool
			return mem.BufferSlice{mem.SliceBuffer(e.AppendTo(make([]byte, 0, n)))}, nil
		}
		b := buffers.Get(n)
		*b = e.AppendTo((*b)[:0])
		return mem.BufferSlice{mem.NewBuffer(b, &buffers)}, nil
	}
	m, ok := v.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("a message of type %T is not a protocol buffer", v)
	}
	b := buffers.Get(proto.Size(m))
	out, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*b)[:0], m)
	if err != nil {
		buffers.Put(b)
		return nil, err
	}
	*b = out
	return mem.BufferSlice{mem.NewBuffer(b, &buffers)}, nil
}

func (grpcCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok {
		return fmt.Errorf("a message of type %T is not a protocol buffer", v)
	}
	b := data.MaterializeToBuffer(&buffers)
	defer b.Free()
	return proto.Unmarshal(b.ReadOnlyData(), m)
}

// pool caches buffers in one sync.Pool for each power-of-two size. It does not zero them.
type pool struct {
	bySize [poolBitsMax + 1]sync.Pool
}

const (
	poolBitsMin = 8  // smaller buffers are not worth pooling
	poolBitsMax = 23 // 8 MiB fits one page of a range read; larger buffers cost too much to keep
)

var buffers pool

// Get returns a buffer of the given length, with undefined contents.
func (p *pool) Get(length int) *[]byte {
	n := bits.Len(uint(max(length, 1) - 1))
	if n > poolBitsMax {
		b := make([]byte, length)
		return &b
	}
	n = max(n, poolBitsMin)
	if b, ok := p.bySize[n].Get().(*[]byte); ok {
		*b = (*b)[:length]
		return b
	}
	b := make([]byte, length, 1<<n)
	return &b
}

// Reserve prepares b for appending n more bytes. If n is large and does not fit, it moves b to a
// pooled buffer, which the caller should pass to Recycle when done. Otherwise it returns b
// unchanged.
func Reserve(b []byte, n int) []byte {
	if n < reserveBytesMin || n <= cap(b)-len(b) {
		return b
	}
	return kv.AppendInSteps((*buffers.Get(len(b) + n))[:0], b)
}

// reserveBytesMin is the size from which reserving in advance is cheaper than growing
// incrementally.
const reserveBytesMin = 64 << 10

// Grow prepares b for appending n more bytes. If they do not fit, it moves b to a pooled buffer and
// recycles the old one, so nothing else may refer to b.
func Grow(b []byte, n int) []byte {
	if n <= cap(b)-len(b) {
		return b
	}
	grown := kv.AppendInSteps((*buffers.Get(len(b) + n))[:0], b)
	if b != nil {
		Recycle(b)
	}
	return grown
}

// Recycle returns b to the pool. b must not be used afterward.
func Recycle(b []byte) { buffers.Put(&b) }

// Put returns a buffer to the pool.
func (p *pool) Put(b *[]byte) {
	n := bits.Len(uint(cap(*b))) - 1 // its capacity is at least 1<<n
	if n >= poolBitsMin && n <= poolBitsMax {
		p.bySize[n].Put(b)
	}
}
