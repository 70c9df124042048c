package link

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// A message of tens of MiB would delay everything sent after it, including heartbeats, which must
// never wait (L8). Such bulk messages therefore have their own queue. The link's sending goroutine,
// not the event loop, encodes them, and sends them in parts that are interleaved with other
// messages.

const (
	bulkBytesMin = 1 << 20   // size of values at which a message counts as bulk
	bulkBytesMax = 512 << 20 // queue limit per peer; large, as the data is in memory anyway

	// framePart is the first byte of a frame that holds a part of the output of node.AppendBulk. No
	// regular message starts with this byte. The layout is [framePart][remaining bytes including
	// this part, 4, big-endian][bytes].
	framePart     byte = 0xff
	partHeadBytes      = 1 + 4
)

// bulkQueue holds the bulk messages for one peer, which are sent one at a time, and the Raft
// appends that must not overtake them.
type bulkQueue struct {
	waiting    []*node.Message // the first may be partly sent
	bytes      int             // total size of the values in waiting
	rest       [][]byte        // unsent encoding of the first message; nil until it is encoded
	left       int             // size of rest
	othersSent bool            // other messages were sent since the last part
}

// carries reports whether a message belongs in this queue: it is large, or it appends to the same
// Raft log as a queued message.
func (f *bulkQueue) carries(m *node.Message) bool {
	log := m.AppendsTo()
	return m.Bulk() >= bulkBytesMin ||
		log != 0 && slices.ContainsFunc(f.waiting, func(w *node.Message) bool { return w.AppendsTo() == log })
}

// add queues a message. It returns false if the queue is full.
func (f *bulkQueue) add(m *node.Message) bool {
	if f.bytes > bulkBytesMax {
		return false
	}
	kept := *m // copy, because the loop reuses m
	f.waiting = append(f.waiting, &kept)
	f.bytes += m.Bulk()
	return true
}

// part appends the next part of the first message as a frame.
func (f *bulkQueue) part(b []byte) []byte {
	n := min(f.left, chunkBytes)
	b = binary.BigEndian.AppendUint32(b, uint32(partHeadBytes+n))
	b = binary.BigEndian.AppendUint32(append(b, framePart), uint32(f.left))
	f.left -= n
	for n > 0 {
		piece := f.rest[0]
		now := min(n, len(piece))
		b = append(b, piece[:now]...)
		n -= now
		f.rest[0] = piece[now:]
		if now == len(piece) {
			f.rest = f.rest[1:]
		}
	}
	if f.left == 0 {
		f.sent()
	}
	return b
}

// encoded stores the encoding of the first message, so that its parts can be sent.
func (f *bulkQueue) encoded(pieces [][]byte) {
	f.rest = pieces
	for _, p := range pieces {
		f.left += len(p)
	}
}

// sent removes the first message from the queue.
func (f *bulkQueue) sent() {
	f.bytes -= f.waiting[0].Bulk()
	f.waiting[0] = nil
	f.rest = nil
	f.waiting = f.waiting[1:]
}

// assembly reassembles bulk messages from the parts that arrive on one link.
type assembly struct {
	whole []byte
	left  int // bytes still to be received

	asked []kv.NodeID // targets of the newest query that has not been answered
}

// messages decodes a batch of frames. It returns the messages that the batch completes and their
// encoded size.
func (a *assembly) messages(b []byte) (messages []node.Message, bytes int, err error) {
	n, err := countFrames(b)
	if err != nil {
		return nil, 0, err
	}
	messages = make([]node.Message, 0, n)
	for len(b) > 0 {
		end := frameHeadBytes + int(binary.BigEndian.Uint32(b))
		frame := b[frameHeadBytes:end]
		b = b[end:]
		if len(frame) > 0 && frame[0] == frameQuery {
			if err := a.query(frame); err != nil {
				return nil, 0, err
			}
			continue
		}
		decode := node.DecodeMessage
		if len(frame) > 0 && frame[0] == framePart {
			if frame, err = a.add(frame); err != nil {
				return nil, 0, err
			}
			if frame == nil {
				continue
			}
			decode = node.DecodeBulk
		}
		m, err := decode(frame)
		if err != nil {
			return nil, 0, err
		}
		messages = append(messages, m)
		bytes += frameHeadBytes + len(frame)
	}
	return messages, bytes, nil
}

// add appends a part. It returns the encoded message once it is complete, and nil before that.
func (a *assembly) add(frame []byte) (whole []byte, err error) {
	if len(frame) <= partHeadBytes {
		return nil, kv.Errorf(kv.Corruption, "received an empty message part from a peer")
	}
	left, part := int(binary.BigEndian.Uint32(frame[1:])), frame[partHeadBytes:]
	if a.left == 0 && left <= MessageBytesMax {
		a.whole = make([]byte, 0, left)
		a.left = left
	}
	if left != a.left || len(part) > left {
		return nil, kv.Errorf(kv.Corruption,
			"received a message part of %d bytes from a peer that claims %d remaining bytes, expected %d",
			len(part), left, a.left)
	}
	a.whole = append(a.whole, part...)
	a.left -= len(part)
	if a.left > 0 {
		return nil, nil
	}
	whole = a.whole
	a.whole = nil
	return whole, nil
}

// isPart reports whether a batch of frames begins with a part of a bulk message.
func isPart(frames []byte) bool {
	return len(frames) > frameHeadBytes && frames[frameHeadBytes] == framePart
}
