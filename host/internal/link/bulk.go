package link

import (
	"encoding/binary"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
)

// A message of tens of MiB would hold up all that is sent after it, heartbeats above all (L8). So such messages are bulk messages:
// they wait apart, the sender encodes them and not the loop, and they travel in parts, between which the others go.
// Who speaks no protocol with parts gets each in one piece.

const (
	bulkBytesMin = 1 << 20   // so many bytes of values make a bulk message
	bulkBytesMax = 512 << 20 // may wait for one peer; the log and the requests hold them anyway
	partsSince   = 8         // the first protocol with parts

	// framePart begins a frame with a part of what node.AppendBulk lays out; no message begins so:
	// [framePart][bytes to come, with those of this part, 4, big-endian][bytes].
	framePart     byte = 0xff
	partHeadBytes      = 1 + 4
)

// bulkQueue are the messages for one peer that travel in parts, one after the other, and the appends that must stay behind them.
type bulkQueue struct {
	waiting    []*node.Message // the first one may be under way
	bytes      int             // of values in waiting
	rest       [][]byte        // what is left to be sent of the first one; nil: it is not encoded yet
	left       int             // bytes in rest
	othersSent bool            // others were sent since the last part
}

// takes reports whether a message travels as bulk.
func (f *bulkQueue) carries(m *node.Message) bool {
	log := m.AppendsTo()
	return m.Bulk() >= bulkBytesMin || log != 0 && slices.ContainsFunc(f.waiting, func(w *node.Message) bool { return w.AppendsTo() == log })
}

// add queues a message; false: there is no room.
func (f *bulkQueue) add(m *node.Message) bool {
	if f.bytes > bulkBytesMax {
		return false
	}
	kept := *m // the loop uses its own again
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
		if f.rest[0] = piece[now:]; now == len(piece) {
			f.rest = f.rest[1:]
		}
	}
	if f.left == 0 {
		f.sent()
	}
	return b
}

// encoded has the first message sent, now that it is laid out.
func (f *bulkQueue) encoded(pieces [][]byte) {
	f.rest = pieces
	for _, p := range pieces {
		f.left += len(p)
	}
}

// sent forgets the first message.
func (f *bulkQueue) sent() {
	f.bytes -= f.waiting[0].Bulk()
	f.waiting[0], f.rest = nil, nil
	f.waiting = f.waiting[1:]
}

// assembly puts the parts of messages together that come over one link.
type assembly struct {
	whole []byte
	left  int // bytes to come
}

// messages reads the messages that a batch of frames completes, and tells their bytes.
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

// add takes a part, and returns the message once it is whole.
func (a *assembly) add(frame []byte) (whole []byte, err error) {
	if len(frame) <= partHeadBytes {
		return nil, kv.Errorf(kv.Corruption, "a part of a message between nodes is empty")
	}
	left, part := int(binary.BigEndian.Uint32(frame[1:])), frame[partHeadBytes:]
	if a.left == 0 && left <= MessageBytesMax {
		a.whole, a.left = make([]byte, 0, left), left
	}
	if left != a.left || len(part) > left {
		return nil, kv.Errorf(kv.Corruption, "a part of a message between nodes has %d of %d bytes where %d are to come", len(part), left, a.left)
	}
	a.whole = append(a.whole, part...)
	if a.left -= len(part); a.left > 0 {
		return nil, nil
	}
	whole, a.whole = a.whole, nil
	return whole, nil
}
