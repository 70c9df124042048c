package wire

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// PipeMagic is the preamble of a pipe connection, which carries batches without gRPC
// (docs/design/connections.md#protocols).
const PipeMagic = "KVDC"

// Timeouts of a pipe connection.
const (
	// PulseEvery is the interval at which an idle client sends an empty batch.
	PulseEvery = 5 * time.Second
	// ReadSilenceMax is how long a node waits for a batch, or for each MiB of a large one, before
	// it closes the connection. The client then reconnects and retries.
	ReadSilenceMax = 4 * PulseEvery
	// WriteStallMax is how long sending one batch may block.
	WriteStallMax = 30 * time.Second
)

// pipeBufferBytes is the size of the read buffer. Larger batches are read directly into their own
// memory. It must hold the head that longFrame inspects.
const pipeBufferBytes = 32 << 10

// Pipe is one end of a connection that carries a sequence of batches, each encoded as [length 4,
// big-endian][batch]. One goroutine may send while another receives.
type Pipe struct {
	conn    net.Conn
	in      *bufio.Reader
	silence time.Duration // read timeout; 0 (none) if the other end is a node
	renewed time.Time     // when the read deadline was last set
	head    [lengthBytes]byte
	out     [2][]byte
	pairs   pairWriter // conn, if it implements pairWriter
	split   split
}

// pairWriter is implemented by encrypted connections. Two separate writes would cost two
// system calls, and two TLS records.
type pairWriter interface {
	WritePair(head, body []byte) error
}

// NewPipe returns a Pipe for conn, on which PipeMagic has already been read or written. Recv fails
// if no batch arrives for silenceMax; 0 means no timeout.
func NewPipe(conn net.Conn, silenceMax time.Duration) *Pipe {
	pairs, _ := conn.(pairWriter)
	return &Pipe{conn: conn, pairs: pairs, in: bufio.NewReaderSize(conn, pipeBufferBytes), silence: silenceMax}
}

// Await waits up to longest for the first byte from the other end. A node sends a batch as soon as
// it has accepted the connection.
func (p *Pipe) Await(longest time.Duration) error {
	if err := p.conn.SetReadDeadline(time.Now().Add(longest)); err != nil {
		return err
	}
	if _, err := p.in.Peek(1); err != nil {
		return err
	}
	return p.conn.SetReadDeadline(time.Time{})
}

// Send sends a batch, and does not retain it after returning.
func (p *Pipe) Send(batch []byte) error {
	binary.BigEndian.PutUint32(p.head[:], uint32(len(batch)))
	return p.write(p.head[:], batch)
}

// sendStepBytes is the size of the buffer of SendFrom. It stays in the CPU's cache.
const sendStepBytes = 256 << 10

// SendFrom sends a batch of n bytes, which it reads from r as fast as the other end receives them.
// After an error, the batch is incomplete and the connection must be closed.
func (p *Pipe) SendFrom(r io.Reader, n int) error {
	binary.BigEndian.PutUint32(p.head[:], uint32(n))
	step := make([]byte, min(n, sendStepBytes))
	for head := p.head[:]; n > 0; head, n = nil, n-len(step) {
		step = step[:min(n, len(step))]
		if _, err := io.ReadFull(r, step); err != nil {
			return err
		}
		if err := p.write(head, step); err != nil {
			return err
		}
	}
	return nil
}

func (p *Pipe) write(head, body []byte) error {
	if err := p.conn.SetWriteDeadline(time.Now().Add(WriteStallMax)); err != nil {
		return err
	}
	if p.pairs != nil {
		return p.pairs.WritePair(head, body)
	}
	p.out = [2][]byte{head, body}
	buffers := net.Buffers(p.out[:])
	_, err := buffers.WriteTo(p.conn)
	return err
}

// The sizes of the batches that RecvPooled reads into pooled buffers. A smaller batch is cheaper to
// allocate than its frames are to copy.
const (
	pooledBytesMin = 8 << 10
	pooledBytesMax = 2 * BatchBytes
)

// RecvPooled waits for the next batch and returns it whole. If it is in a pooled buffer, the caller
// should copy the frames that it needs, and pass the batch to Recycle.
func (p *Pipe) RecvPooled() (batch []byte, pooled bool, err error) {
	n, err := p.length()
	if err != nil {
		return nil, false, err
	}
	if n < pooledBytesMin || n > pooledBytesMax {
		batch, err = p.body(n)
		return batch, false, err
	}
	batch = *buffers.Get(n)
	if _, err := io.ReadFull(p.in, batch); err != nil {
		return nil, false, unexpected(err)
	}
	return batch, true, nil
}

// length reads the length of the next batch.
func (p *Pipe) length() (int, error) {
	if err := p.renew(); err != nil {
		return 0, err
	}
	head, err := p.in.Peek(lengthBytes)
	if err != nil {
		return 0, err
	}
	n := binary.BigEndian.Uint32(head)
	if n > MessageBytesMax {
		return 0, kv.LimitError("bytes of one batch", MessageBytesMax, int64(n), "send smaller batches")
	}
	_, _ = p.in.Discard(lengthBytes) // cannot fail after Peek
	return int(n), nil
}

// A batch's declared length is not trusted, so memory is allocated in steps as the data arrives.
// The step for batches from a node is larger, so that one step holds a full page of a range read.
const (
	bodyStepBytes       = 1 << 20
	answerBodyStepBytes = kv.ScanPageBytesMax + bodyStepBytes
)

// body reads n bytes. A large body is read in steps and joined at the end, because a growing buffer
// would copy tens of MiB in one operation, which can stall the whole process (see
// kv.AppendInSteps).
func (p *Pipe) body(n int) ([]byte, error) {
	var steps [][]byte
	step := bodyStepBytes
	if p.silence == 0 {
		step = answerBodyStepBytes
	}
	for left := n; ; {
		b := make([]byte, min(left, step))
		if _, err := io.ReadFull(p.in, b); err != nil {
			return nil, unexpected(err)
		}
		if len(b) == n {
			return b, nil
		}
		steps = append(steps, b)
		left -= len(b)
		if left == 0 {
			break
		}
		if err := p.renew(); err != nil {
			return nil, err
		}
	}
	whole := make([]byte, 0, n)
	for i, b := range steps {
		whole = kv.AppendInSteps(whole, b)
		steps[i] = nil
	}
	return whole, nil
}

// renew extends the read deadline. It does so at most once a second, because each update is a call
// into the runtime's timers.
func (p *Pipe) renew() error {
	if p.silence == 0 {
		return nil
	}
	now := time.Now()
	if now.Sub(p.renewed) < time.Second {
		return nil
	}
	p.renewed = now
	return p.conn.SetReadDeadline(now.Add(p.silence))
}

// Close closes the connection, which unblocks Send and Recv.
func (p *Pipe) Close() error { return p.conn.Close() }
