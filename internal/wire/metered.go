package wire

import (
	"encoding/binary"
	"io"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Meter decides whether a large frame is read into memory.
type Meter interface {
	// Admit is called with the length of a frame before memory is allocated for it, and may block.
	// If it returns false, the frame's body is skipped. The other arguments are those of the
	// request, if the frame holds one.
	Admit(bytes int, timeout time.Duration, p kv.PartitionID) bool
	// Received is called after each piece of an admitted frame is read, except the last, and may
	// block. step is the size of the piece and length that of the frame, in bytes; took is the time
	// spent on the frame so far. Received returns false if the sender is too slow.
	Received(step, length int, took time.Duration) bool
}

var errStalled = kv.Errorf(kv.Unavailable,
	"a large request is arriving too slowly while other requests wait for its memory").
	WithRemedy(": retry it")

// frameHeadMax is the maximum length of a frame header: the length, type and ID.
const frameHeadMax = lengthBytes + 1 + binary.MaxVarintLen64

// split tracks the part of a large batch that Recv has not returned yet.
type split struct {
	head [HeadBytes]byte
	left int
}

// Recv waits for the next batch and returns it in newly allocated memory. It returns io.EOF when
// the connection has ended.
//
// So that a node can limit its memory, a batch of more than long bytes is returned as several
// batches: runs of small frames, and each frame of more than long bytes alone, once m has admitted
// it. A frame that is not admitted is returned without its body.
func (p *Pipe) Recv(long int, m Meter) ([]byte, error) {
	if p.split.left == 0 {
		n, err := p.length()
		if err != nil {
			return nil, err
		}
		if n <= long {
			return p.body(n)
		}
		if _, err := io.ReadFull(p.in, p.split.head[:]); err != nil {
			return nil, unexpected(err)
		}
		if _, bad := OpenBatch(p.split.head[:]); bad != nil {
			return nil, bad
		}
		p.split.left = n - HeadBytes
	}
	var batch []byte
	for p.split.left > 0 {
		n, err := p.frameLength()
		switch {
		case err != nil:
			return nil, err
		case batch == nil && n > long:
			return p.longFrame(n, m)
		case batch == nil:
			batch = append(make([]byte, 0, HeadBytes+min(p.split.left, long)), p.split.head[:]...)
		case len(batch)+n > cap(batch):
			return batch, nil
		}
		batch = batch[:len(batch)+n]
		if err := p.fill(batch[len(batch)-n:]); err != nil {
			return nil, err
		}
	}
	return batch, nil
}

// frameLength returns the length of the next frame of a large batch, including its length field.
func (p *Pipe) frameLength() (int, error) {
	if p.split.left < lengthBytes {
		return 0, invalid("batch ends inside a frame's length field")
	}
	head, err := p.in.Peek(lengthBytes)
	if err != nil {
		return 0, unexpected(err)
	}
	n, left := binary.BigEndian.Uint32(head), p.split.left-lengthBytes
	if uint64(n) > uint64(left) || n < frameBytesMin {
		return 0, invalid("invalid frame length %d: %d bytes remain in the batch", n, left)
	}
	return lengthBytes + int(n), nil
}

// longFrame returns the next frame, of n bytes, as a batch.
func (p *Pipe) longFrame(n int, m Meter) ([]byte, error) {
	head, err := p.in.Peek(min(n, frameHeadMax+2*binary.MaxVarintLen64))
	if err != nil {
		return nil, unexpected(err)
	}
	r := newReader(head[lengthBytes+1:])
	r.Uvarint() // the ID
	if !m.Admit(n, r.timeout(), kv.PartitionID(r.Uvarint())) {
		return p.skipFrame(n)
	}
	batch, began := make([]byte, HeadBytes+n), time.Now()
	copy(batch, p.split.head[:])
	for rest := batch[HeadBytes:]; len(rest) > 0; {
		step := min(len(rest), bodyStepBytes)
		if err := p.fill(rest[:step]); err != nil {
			return nil, err
		}
		rest = rest[step:]
		if len(rest) > 0 && !m.Received(step, n, time.Since(began)) {
			return nil, errStalled
		}
	}
	return batch, nil
}

// skipFrame returns a batch with the type and ID of the next frame, and discards the frame's body.
func (p *Pipe) skipFrame(n int) ([]byte, error) {
	var head [frameHeadMax]byte
	if err := p.fill(head[:]); err != nil {
		return nil, err
	}
	id, length := binary.Uvarint(head[lengthBytes+1:])
	if length <= 0 {
		return nil, invalid("frame ends inside its ID")
	}
	for left := n - len(head); left > 0; {
		if err := p.renew(); err != nil {
			return nil, err
		}
		skipped, err := p.in.Discard(min(left, bodyStepBytes))
		if err != nil {
			return nil, unexpected(err)
		}
		left = left - skipped
		p.split.left = p.split.left - skipped
	}
	batch := append([]byte(nil), p.split.head[:]...)
	return endFrame(beginFrame(batch, FrameType(head[lengthBytes]), id), HeadBytes), nil
}

// fill reads the next len(b) bytes of a large batch.
func (p *Pipe) fill(b []byte) error {
	if err := p.renew(); err != nil {
		return err
	}
	p.split.left -= len(b)
	_, err := io.ReadFull(p.in, b)
	return unexpected(err)
}

// unexpected converts io.EOF to io.ErrUnexpectedEOF, for reads in the middle of a batch.
func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
