package link

import (
	"sync"

	"github.com/kvd-db/kvd/node"
)

// outboxBytesMax is how much may wait for one peer, beside bulk messages; what is beyond it is dropped, and the node hears of that.
const outboxBytesMax = 64 << 20

// outbox is what waits to be sent to one peer. Heartbeats overtake everything (L8).
//
// Invariant: while the stream is not open nothing is kept: a message is sent by the stream
// that was open when it was made, or not at all.
type outbox struct {
	mu     sync.Mutex
	filled sync.Cond
	open   bool
	closed bool
	idle   bool     // the sender sleeps
	fresh  bool     // something was added since the last flush
	lost   bool     // something was dropped since the last flush
	urgent []byte   // frames
	chunks [][]byte // frames, closed at chunkBytes
	bytes  int      // in chunks
	spare  [][]byte // buffers for reuse

	bulk  bulkQueue
	parts bool // the peer puts parts together
}

func newOutbox() *outbox {
	o := &outbox{}
	o.filled.L = &o.mu
	return o
}

// add queues a message. The sender hears of it at flush.
func (o *outbox) add(m *node.Message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.open {
		o.lost = o.lost || m.Bulk() >= bulkBytesMin // or the node would wait long for it to arrive
		return
	}
	if m.Urgent() {
		o.urgent = appendFrame(o.urgent, m)
		o.fresh = true
		return
	}
	if o.bulk.carries(m) {
		if !o.bulk.add(m) {
			o.lost = true
		}
		o.fresh = true
		return
	}
	if o.bytes > outboxBytesMax {
		o.lost = true
		return
	}
	n := len(o.chunks)
	if n == 0 || len(o.chunks[n-1]) >= chunkBytes {
		o.chunks = append(o.chunks, o.buffer())
		n++
	}
	last := &o.chunks[n-1]
	was := len(*last)
	*last = appendFrame(*last, m)
	o.bytes += len(*last) - was
	o.fresh = true
}

func (o *outbox) buffer() []byte {
	n := len(o.spare)
	if n == 0 {
		return nil
	}
	b := o.spare[n-1]
	o.spare = o.spare[:n-1]
	return b
}

// flush wakes the sender for what was added, and reports whether something was dropped.
func (o *outbox) flush() (lost bool) {
	o.mu.Lock()
	wake := o.fresh && o.idle
	if wake {
		o.idle = false
	}
	lost = o.lost
	o.fresh, o.lost = false, false
	o.mu.Unlock()
	if wake {
		o.filled.Signal()
	}
	return lost
}

// take waits for the next batch of frames, nil once the outbox is shut. sent is the previous
// batch, whose buffer can be used again.
func (o *outbox) take(sent []byte) []byte {
	for {
		b, load := o.next(sent)
		if load == nil {
			return b
		}
		if !o.parts {
			return appendFrame(nil, load)
		}
		o.bulkEncoded(node.AppendBulk(load)) // without the lock: loops wait for it
		sent = nil
	}
}

// next is the next batch of frames, or a bulk message that is to be encoded.
func (o *outbox) next(sent []byte) (frames []byte, load *node.Message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	const spareMax = 4
	if sent != nil && cap(sent) <= 2*chunkBytes && len(o.spare) < spareMax {
		o.spare = append(o.spare, sent[:0])
	}
	for {
		f := &o.bulk
		switch {
		case !o.open:
			return nil, nil
		case len(o.urgent) > 0:
			b := o.urgent
			o.urgent = nil
			return b, nil
		case len(o.chunks) > 0 && (len(f.waiting) == 0 || !f.othersSent):
			f.othersSent = true
			b := o.chunks[0]
			o.chunks[0] = nil
			o.chunks = o.chunks[1:]
			o.bytes -= len(b)
			return b, nil
		case len(f.waiting) > 0 && f.rest != nil:
			f.othersSent = false
			return f.part(o.buffer()), nil
		case len(f.waiting) > 0:
			load = f.waiting[0]
			if !o.parts {
				f.othersSent = false
				f.sent()
			}
			return nil, load
		}
		o.chunks = nil
		o.idle = true
		o.filled.Wait()
		o.idle = false
	}
}

// bulkEncoded has the first bulk message sent, now that it is encoded.
func (o *outbox) bulkEncoded(pieces [][]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open {
		o.bulk.encoded(pieces)
	}
}

// opened begins to keep messages: there is a stream now, whose other end may put parts together. False: the outbox is closed.
func (o *outbox) opened(parts bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open, o.parts = !o.closed, parts
	return o.open
}

// shut drops everything: the stream has ended.
func (o *outbox) shut() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open, o.fresh, o.lost = false, false, false
	o.urgent, o.chunks, o.bytes, o.bulk = nil, nil, 0, bulkQueue{}
	o.filled.Broadcast()
}

// close shuts the outbox for ever.
func (o *outbox) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.shut()
}

// queued is how many bytes wait.
func (o *outbox) queued() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes + o.bulk.bytes
}
