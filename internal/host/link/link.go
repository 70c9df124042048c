package link

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// link is one end of a connection that carries messages from one node to another:
//
//	sender    [Magic] frame(handshake)                             frames ...
//	receiver           frame(verdict, handshake or reason)         pulses and offers ...
//
// A frame is [length 4, big-endian][bytes] and holds a message, a part of a bulk message (bulk.go) or
// a query (signals.go).
type link struct {
	conn net.Conn
	in   *bufio.Reader
	part []byte // buffer for the parts of bulk messages

	version uint32 // the protocol on which both sides have agreed; set only at the sender

	measured   tcpInfo // the latest reading at the sender
	measuredAt time.Time

	pulseEvery time.Duration // 0 unless this is the receiver's end, and the handshake is over
	pulseAt    time.Time     // when the next pulse is due
}

// lane is the purpose of a connection.
type lane byte

const (
	laneMain lane = iota
	// laneUrgent joins the sender's open link. It carries the heartbeats, which would otherwise wait
	// behind the megabytes that sockets and proxies buffer on a thin path (L8).
	laneUrgent
	// laneProbe tests the direct path while the link is relayed. It carries no messages.
	laneProbe
)

// Magic is the first four bytes of a link, by which the listener recognizes the protocol.
const Magic = "KVDX"

// ConnsMax is the maximum number of incoming links.
const ConnsMax = 4096

// Values of the first byte of the receiver's handshake response. Each refusal is followed by a
// message.
const (
	verdictWelcome byte = 0 // accepted; the receiver's handshake follows
	verdictLater   byte = 1 // refused, possibly temporarily
	verdictFinal   byte = 3 // refused until an operator intervenes
	// verdictRolledBack stands for ErrRolledBack. Value 4 is verdictDuplicate, and 2 is retired.
	verdictRolledBack byte = 5
)

// ErrRolledBack refuses a sender that has lost log records which the receiver remembers.
var ErrRolledBack = lifecycle.ErrRolledBack

const (
	linkBufferBytes   = 256 << 10
	sideBufferBytes   = 4 << 10 // for the ends that read only pulses, heartbeats or a handshake
	handshakeBytesMax = 64 << 10
	// linkSilenceMax is how long a link may be silent before it is closed; even an idle one carries
	// a keepalive every second. It exceeds the support duration plus the longest grace period, so this
	// timeout never ends a leadership.
	linkSilenceMax = 5 * time.Second
)

func newLink(c net.Conn) *link {
	l := &link{conn: c}
	l.in = bufio.NewReaderSize(pulsing{l}, sideBufferBytes)
	return l
}

// enlargeBuffer prepares the receiver's end for large batches of messages. It must precede welcome,
// until which the sender is silent, so that the old buffer is empty.
func (l *link) enlargeBuffer() { l.in = bufio.NewReaderSize(pulsing{l}, linkBufferBytes) }

// handshake reads the first frame, which holds the sender's encoded handshake.
func (l *link) handshake() ([]byte, error) {
	_ = l.conn.SetReadDeadline(time.Now().Add(handshakeTimeoutMax))
	return l.frame(handshakeBytesMax)
}

// frame reads one frame of at most bytesMax bytes.
func (l *link) frame(bytesMax int) ([]byte, error) {
	var head [frameHeadBytes]byte
	if _, err := io.ReadFull(l.in, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if uint64(n) > uint64(bytesMax) {
		return nil, kv.Errorf(kv.Corruption, "a frame from a peer claims to have %d bytes, but the limit is %d",
			n, bytesMax)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(l.in, b)
	return b, err
}

// read blocks until a frame has arrived. It returns all complete buffered frames, including their
// headers, in a new slice of exactly their size.
func (l *link) read() ([]byte, error) {
	head, err := l.in.Peek(frameHeadBytes)
	if err != nil {
		return nil, err
	}
	total := frameHeadBytes + int(binary.BigEndian.Uint32(head))
	if total > MessageBytesMax {
		return nil, kv.Errorf(kv.Corruption, "a frame from a peer claims to have %d bytes, but the limit is %d",
			total, MessageBytesMax)
	}
	if come := l.in.Buffered(); total <= come {
		b, _ := l.in.Peek(come)
		total = wholeFrames(b)
	} else if b, _ := l.in.Peek(min(total, frameHeadBytes+1)); isPart(b) && total <= 2*chunkBytes {
		// A part is copied into its message, so its buffer can be reused.
		l.part = slices.Grow(l.part[:0], total)[:total]
		_, err = io.ReadFull(l.in, l.part)
		return l.part, err
	}
	frames := make([]byte, total)
	_, err = io.ReadFull(l.in, frames)
	return frames, err
}

// wholeFrames returns the total length of the complete frames at the start of b.
func wholeFrames(b []byte) (n int) {
	for len(b)-n >= frameHeadBytes {
		size := frameHeadBytes + int(binary.BigEndian.Uint32(b[n:]))
		if size > len(b)-n {
			break
		}
		n += size
	}
	return n
}

// welcome accepts the link by responding with the receiver's handshake.
func (l *link) welcome(self *Handshake) error {
	l.pulseEvery = route.Timing{Support: self.Support}.Pulse()
	return l.answer(self.Append([]byte{verdictWelcome}))
}

// refuse sends why to the sender, and returns it.
func (l *link) refuse(why error) error {
	verdict := verdictFinal
	switch k := kv.KindOf(why); {
	case why == ErrRolledBack:
		verdict = verdictRolledBack
	case k == kv.NotFound || k == kv.Unavailable:
		verdict = verdictLater
	}
	_ = l.answer(append([]byte{verdict}, kv.AsError(why).Message...))
	return why
}

func (l *link) answer(b []byte) error {
	_ = l.conn.SetDeadline(time.Now().Add(linkSilenceMax))
	_, err := l.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}

// refusedError is the sender's error for a link that the receiver refused.
type refusedError struct {
	why       string
	permanent bool // persists until an operator intervenes
}

func (e *refusedError) Error() string { return e.why }

// greet performs the sender's side of the handshake and returns the receiver's handshake. The
// caller sets the connection's deadline; greet clears it on success.
func (l *link) greet(h *Handshake) (Handshake, error) {
	raw := h.Append(nil)
	if h.lane != laneUrgent {
		raw = append(raw, make([]byte, paddingBytes)...)
	}
	b := binary.BigEndian.AppendUint32([]byte(Magic), uint32(len(raw)))
	if _, err := l.conn.Write(append(b, raw...)); err != nil {
		return Handshake{}, err
	}
	answer, err := l.frame(handshakeBytesMax)
	switch {
	case err != nil:
		return Handshake{}, err
	case len(answer) == 0:
		return Handshake{}, errors.New("the handshake response is empty")
	case answer[0] == verdictRolledBack:
		return Handshake{}, ErrRolledBack
	case answer[0] == verdictDuplicate:
		return Handshake{}, decodeDuplicate(answer[1:], h.Address)
	case answer[0] != verdictWelcome:
		return Handshake{}, &refusedError{why: string(answer[1:]), permanent: answer[0] != verdictLater}
	}
	_ = l.conn.SetDeadline(time.Time{})
	return decodeHandshake(answer[1:])
}

// Refuse rejects an incoming link with a temporary error. The connection's Magic must have been
// read.
func Refuse(c net.Conn, why string) {
	l := newLink(c)
	if _, err := l.handshake(); err == nil { // closing with unread data would discard the response
		_ = l.refuse(kv.Errorf(kv.Unavailable, "%s", why))
	}
}
