package link

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// A link carries frames of the form [length 4, big-endian][message encoded by node.AppendMessage].
const frameHeadBytes = 4

// Size limits for messages between nodes, in bytes.
const (
	// chunkBytes is the size at which a batch of messages is closed. A single message may be
	// larger.
	chunkBytes = 256 << 10
	// MessageBytesMax is the maximum size of a message, on a link or over gRPC. It fits the largest
	// commit in one Raft message, with some headroom.
	MessageBytesMax = kv.CommitBytesMax + 32<<20
)

// appendFrame appends one message as a frame.
func appendFrame(b []byte, m *node.Message) []byte {
	at := len(b)
	b = append(b, 0, 0, 0, 0)
	b = node.AppendMessage(b, m)
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-frameHeadBytes))
	return b
}

func countFrames(b []byte) (n int, err error) {
	for len(b) > 0 {
		if len(b) < frameHeadBytes || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-frameHeadBytes) {
			return 0, kv.Errorf(kv.Corruption, "a batch of messages from a peer is truncated in frame %d", n)
		}
		b = b[frameHeadBytes+int(binary.BigEndian.Uint32(b)):]
		n++
	}
	return n, nil
}
