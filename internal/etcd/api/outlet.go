package api

import (
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// outlet sends the messages of a stream, one at a time. gRPC queues a message of any size without
// blocking, so the outlet waits until the transport has written a large message. Its memory must
// stay charged until then.
type outlet struct {
	grpc  grpc.ServerStream
	busy  atomic.Bool   // a send is in progress
	steps atomic.Uint64 // number of messages and chunks sent, for detecting stalls
}

// unchargedBytes is the size of the largest message that a stream's fixed memory charge covers.
const unchargedBytes = 16 << 10

// sendNotice sends one message. For a large message, the caller must have claimed the memory.
func (o *outlet) sendNotice(n *notice) error {
	if n.EncodedLen() <= unchargedBytes {
		return o.transmit(n, nil)
	}
	head, m := *n, newChunked(o)
	head.events = nil
	m.write(head.AppendTo(nil))
	var tag []byte
	for i, e := range n.events {
		body := n.body(e)
		tag = protowire.AppendVarint(protowire.AppendTag(tag[:0], fieldEvents, protowire.BytesType), uint64(len(body)))
		m.write(tag)
		m.write(body)
		if n.own {
			n.events[i] = nil // avoid holding a large revision in memory twice
		}
	}
	return o.transmit(m.buffers(), m.gone)
}

// sendMessage sends one message, and charges it to the memory budget if it is large.
func (o *outlet) sendMessage(memory *watchMemory, message proto.Message) error {
	size := proto.Size(message)
	if size <= unchargedBytes {
		return o.transmit(message, nil)
	}
	c, refused := memory.tryClaim(o, 2*size) // the store's response and its encoded copy
	if refused != nil {
		return errNoMemory
	}
	defer c.release()
	b, err := proto.Marshal(message)
	if err != nil {
		return err
	}
	m := newChunked(o)
	m.write(b)
	return o.transmit(m.buffers(), m.gone)
}

// transmit sends a message. If gone is not nil, it then waits until gone is closed.
func (o *outlet) transmit(message any, gone <-chan struct{}) error {
	o.busy.Store(true)
	defer o.busy.Store(false)
	defer o.steps.Add(1)
	if err := o.grpc.SendMsg(message); err != nil || gone == nil {
		return err
	}
	select {
	case <-gone:
		return nil
	case <-o.grpc.Context().Done():
		return rpctypes.ErrGRPCWatchCanceled
	}
}

// chunked is an encoded message, stored in chunks. It acts as the buffer pool for those chunks, so
// that it is notified when the transport frees them.
type chunked struct {
	outlet *outlet
	chunks []*[]byte
	left   atomic.Int64
	gone   chan struct{} // closed when all chunks are freed
}

const chunkBytes = 32 << 10

var freeChunks = sync.Pool{New: func() any { return new(make([]byte, 0, chunkBytes)) }}

func newChunked(o *outlet) *chunked { return &chunked{outlet: o, gone: make(chan struct{})} }

func (m *chunked) write(b []byte) {
	for len(b) > 0 {
		if len(m.chunks) == 0 || len(*m.chunks[len(m.chunks)-1]) == chunkBytes {
			m.chunks = append(m.chunks, m.Get(0))
		}
		last := m.chunks[len(m.chunks)-1]
		n := min(len(b), chunkBytes-len(*last))
		*last = append(*last, b[:n]...)
		b = b[n:]
	}
}

// buffers transfers ownership of the chunks to the caller.
func (m *chunked) buffers() mem.BufferSlice {
	all := make(mem.BufferSlice, len(m.chunks))
	for i, c := range m.chunks {
		all[i] = mem.NewBuffer(c, m)
	}
	m.chunks = nil
	return all
}

// Get implements mem.BufferPool, for lengths up to chunkBytes.
func (m *chunked) Get(length int) *[]byte {
	m.left.Add(1)
	b := freeChunks.Get().(*[]byte)
	*b = (*b)[:length]
	return b
}

// Put implements mem.BufferPool.
func (m *chunked) Put(b *[]byte) {
	freeChunks.Put(b)
	m.outlet.steps.Add(1)
	left := m.left.Add(-1)
	if left == 0 {
		close(m.gone)
	}
}
