package link

import (
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/internal/node"
)

// outboxBytesMax limits the bytes queued for one peer, excluding bulk messages. Further messages
// are dropped, and the node is notified.
const outboxBytesMax = 64 << 20

// outbox queues the messages for one peer. Heartbeats overtake all other messages (L8).
//
// Invariant: nothing is queued while the link is down. A message is sent on the link that was open
// when it was added, or not at all.
type outbox struct {
	mu     sync.Mutex
	filled sync.Cond
	open   bool
	closed bool
	idle   bool     // the sending goroutine is waiting for messages
	fresh  bool     // a message was added since the last flush
	lost   bool     // a message was dropped since the last flush
	urgent []byte   // frames of urgent messages
	chunks [][]byte // other frames, in batches of about chunkBytes
	bytes  int      // total size of chunks
	spare  [][]byte // buffers for reuse

	bulk bulkQueue

	added  atomic.Int64 // calls of add
	unsent atomic.Int64 // messages that add has dropped
}

func newOutbox() *outbox {
	o := &outbox{}
	o.filled.L = &o.mu
	return o
}

// add queues a message. The sending goroutine is not woken until flush.
func (o *outbox) add(m *node.Message) {
	o.added.Add(1)
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.open {
		o.lost = o.lost || m.Bulk() >= bulkBytesMin // report the loss, to avoid a long timeout
		o.unsent.Add(1)
		return
	}
	if m.Urgent() {
		o.urgent = appendFrame(o.urgent, m)
		o.fresh = true
		return
	}
	if o.bulk.carries(m) {
		added := o.bulk.add(m)
		if !added {
			o.lost = true
			o.unsent.Add(1)
		}
		o.fresh = true
		return
	}
	if o.bytes > outboxBytesMax {
		o.lost = true
		o.unsent.Add(1)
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

// addIfOpen queues a small message ahead of all others. It returns false if the link is down.
func (o *outbox) addIfOpen(m *node.Message) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open {
		o.added.Add(1)
		o.urgent = appendFrame(o.urgent, m)
		o.fresh = true
	}
	return o.open
}

// signal sends a query frame at once, ahead of all messages. It returns false if the link is down.
func (o *outbox) signal(frame []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.open {
		return false
	}
	o.urgent = append(o.urgent, frame...)
	o.filled.Signal()
	return true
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

// flush wakes the sending goroutine if messages were added, and reports whether any were dropped
// since the last flush.
func (o *outbox) flush() (lost bool) {
	o.mu.Lock()
	wake := o.fresh && o.idle
	if wake {
		o.idle = false
	}
	lost = o.lost
	o.fresh = false
	o.lost = false
	o.mu.Unlock()
	if wake {
		o.filled.Signal()
	}
	return lost
}

// take blocks until a batch of frames is ready and returns it. It returns nil once the outbox is
// shut. sent is the previous batch, whose buffer may be reused.
func (o *outbox) take(sent []byte) []byte {
	for {
		b, load := o.next(sent)
		if load == nil {
			return b
		}
		o.bulkEncoded(node.AppendBulk(load)) // encode without the lock, which event loops need
		sent = nil
	}
}

// next blocks until there is work, and returns either a batch of frames or a bulk message that must
// be encoded. Both are nil once the outbox is shut.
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
		// While both are waiting, chunks alternate with the parts of a bulk message, so neither
		// starves the other.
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
			return nil, f.waiting[0]
		}
		o.chunks = nil
		o.idle = true
		o.filled.Wait()
		o.idle = false
	}
}

// bulkEncoded stores the encoding of the first bulk message, unless the link has closed in the
// meantime. An open outbox still belongs to the same link, because the next link begins only after
// this one's sending goroutine has exited.
func (o *outbox) bulkEncoded(pieces [][]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.open {
		o.bulk.encoded(pieces)
	}
}

// opened starts queuing messages for a new link. It returns false if the outbox is closed.
func (o *outbox) opened() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open = !o.closed
	return o.open
}

// shut drops all queued messages because the link has ended. A later call of opened resumes
// queuing.
func (o *outbox) shut() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open = false
	o.fresh = false
	o.lost = false
	o.urgent = nil
	o.chunks = nil
	o.bytes = 0
	o.bulk = bulkQueue{}
	o.filled.Broadcast()
}

// close shuts the outbox permanently.
func (o *outbox) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.shut()
}

// queued returns the number of queued bytes.
func (o *outbox) queued() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes + o.bulk.bytes
}
