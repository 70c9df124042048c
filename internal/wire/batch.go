package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kvd-db/kvd/kv"
)

// Version is the version of the frame layout, and the first byte of every batch.
const Version = 1

// Lengths in bytes.
const (
	// HeadBytes is the length of the batch header that AppendHead writes.
	HeadBytes = 9
	// BatchBytes is the length at which a sender starts a new batch. The last frame may make a
	// batch longer.
	BatchBytes = 1 << 20
	// MessageBytesMax is the maximum length of a gRPC message or batch. It fits the largest commit,
	// alone in its batch, with up to 64 bytes of overhead for each write.
	MessageBytesMax = kv.CommitBytesMax + 64*kv.CommitKeysMax + 1<<20
	lengthBytes     = 4
	frameBytesMin   = 2 // the type and a one-byte ID
)

// TimeoutMax is the longest timeout that a request frame can hold. Longer timeouts are clamped to
// it.
const TimeoutMax = math.MaxUint32 * time.Millisecond

// FrameType identifies the contents of a frame.
type FrameType uint8

// The frame types.
const (
	FrameRequest  FrameType = 1 // client to node
	FrameCancel   FrameType = 2 // client to node: cancels the request with this ID
	FrameResponse FrameType = 3 // node to client
	FrameError    FrameType = 4 // node to client
	FrameTogether FrameType = 5 // client to node: a request whose reply may be held to go with the next reply
	FrameToken    FrameType = 6 // client to node, as the first frame: the client's token
	FramePart     FrameType = 7 // node to client: one part of a large response
)

// Frame is one frame of a batch, with its body still encoded. Body aliases the batch.
type Frame struct {
	Type FrameType
	ID   uint64 // chosen by the client; identifies a request within its stream
	Body []byte
}

// AppendHead starts a batch. heard is the newest timestamp that the sender has observed.
func AppendHead(b []byte, heard kv.Timestamp) []byte {
	return appendTimestamp(append(b, Version), heard)
}

// SetObserved overwrites the timestamp in the header of a batch.
func SetObserved(batch []byte, heard kv.Timestamp) {
	binary.BigEndian.PutUint64(batch[1:], uint64(heard))
}

// Batch iterates over the frames of a batch.
type Batch struct {
	Observed kv.Timestamp
	rest     []byte
	err      *kv.Error
}

// OpenBatch decodes the header of a batch.
func OpenBatch(b []byte) (Batch, *kv.Error) {
	r := newReader(b)
	if v := r.Byte(); v != Version {
		return Batch{}, invalid("unsupported batch version %d: only version %d is supported", v, Version)
	}
	heard := r.timestamp()
	if r.Failed() {
		return Batch{}, invalid("batch of %d bytes is shorter than its %d-byte header", len(b), HeadBytes)
	}
	return Batch{Observed: heard, rest: r.Rest()}, nil
}

// Next returns the next frame. It returns false at the end of the batch or at a malformed frame:
// see Err.
func (b *Batch) Next() (Frame, bool) {
	if len(b.rest) == 0 || b.err != nil {
		return Frame{}, false
	}
	if len(b.rest) < lengthBytes {
		return b.broken("batch ends inside a frame's length field")
	}
	n := binary.BigEndian.Uint32(b.rest)
	body := b.rest[lengthBytes:]
	if uint64(n) > uint64(len(body)) || n < frameBytesMin {
		return b.broken("invalid frame length %d: %d bytes remain in the batch", n, len(body))
	}
	b.rest = body[n:]
	r := newReader(body[:n:n])
	f := Frame{Type: FrameType(r.Byte()), ID: r.Uvarint()}
	if r.Failed() {
		return b.broken("frame ends inside its ID")
	}
	f.Body = r.Rest()
	return f, true
}

func (b *Batch) broken(format string, args ...any) (Frame, bool) {
	b.err = invalid(format, args...)
	return Frame{}, false
}

// Err returns the error that stopped Next, or nil if there was none.
func (b *Batch) Err() *kv.Error { return b.err }

func invalid(format string, args ...any) *kv.Error {
	return kv.Errorf(kv.Invalid, "wire: %s", fmt.Sprintf(format, args...))
}

// beginFrame starts a frame. It reserves space for the length, which endFrame fills in.
func beginFrame(b []byte, t FrameType, id uint64) []byte {
	b = append(b, 0, 0, 0, 0, byte(t))
	return binary.AppendUvarint(b, id)
}

func endFrame(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-lengthBytes))
	return b
}

// AppendCancel appends a frame that cancels the request with the given ID.
func AppendCancel(b []byte, id uint64) []byte {
	return endFrame(beginFrame(b, FrameCancel, id), len(b))
}

// AppendLocality appends the frame with which a client reports its locality at the start of a
// stream. It is a cancel frame with ID 0, because that is the only frame that nodes of the first
// release ignore.
func AppendLocality(b []byte, locality string) []byte {
	return endFrame(append(beginFrame(b, FrameCancel, 0), locality...), len(b))
}

// Locality returns the locality in a frame written by AppendLocality, with spaces removed. It
// returns "" for any other frame.
func (f *Frame) Locality() string {
	if f.Type != FrameCancel || f.ID != 0 || len(f.Body) > kv.LocalityBytesMax || !utf8.Valid(f.Body) {
		return ""
	}
	return strings.ReplaceAll(string(f.Body), " ", "")
}

// Withdraw turns the unsent request frame at the start of b into a cancel frame for the same ID.
// The receiver ignores the body of a cancel frame.
func Withdraw(b []byte) { b[lengthBytes] = byte(FrameCancel) }

// Together marks the unsent request frame at the start of b, so that the node may hold its reply
// until the next request in the batch has completed.
func Together(b []byte) { b[lengthBytes] = byte(FrameTogether) }
