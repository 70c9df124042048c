package etcdapi

import (
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

const (
	// estimatorAck is the HTTP/2 frame that acknowledges a ping of grpc-go's bandwidth estimator. Other
	// pings, such as keepalives, have a different payload.
	estimatorAck = "\x00\x00\x08\x06\x01\x00\x00\x00\x00" + "\x02\x04\x10\x10\x09\x0e\x07\x07"
	// ackDelayMax limits a connection with small responses to about ten pings a second. The estimator
	// has no timeout.
	ackDelayMax = 100 * time.Millisecond
	// unackedBytesMax is how much may be sent between two acknowledgments. The estimator enlarges its
	// window only if two thirds of it, at least 43 KB, arrive during one ping.
	unackedBytesMax = 32 << 10
)

// delayAcks wraps each connection in an ackDelayer.
type delayAcks struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (d delayAcks) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, info, err := d.TransportCredentials.ServerHandshake(c)
	if err != nil {
		return nil, nil, err
	}
	return &ackDelayer{Conn: c}, info, nil
}

// ackDelayer delays the acknowledgment of a client's ping while the connection carries little data.
// etcd's Go client pings after every response, unless a ping is in flight, which costs both sides
// system calls and wake-ups. The client opens its window without waiting for the acknowledgment, so no
// response is delayed.
type ackDelayer struct {
	net.Conn
	mu      sync.Mutex
	frames  frameTracker
	unacked int  // bytes written since the last estimatorAck
	held    bool // an estimatorAck has not been sent yet; the bytes sent so far end between frames
	armed   bool // flush will run
}

// Write implements net.Conn.
func (c *ackDelayer) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isAck := c.frames.between() && string(b) == estimatorAck // otherwise it could be the end of a value
	c.frames.advance(b)
	c.unacked += len(b)
	small := c.unacked <= unackedBytesMax
	switch {
	case isAck && !c.held && small:
		if c.held = true; !c.armed {
			c.armed = true
			time.AfterFunc(ackDelayMax, c.flush)
		}
		return len(b), nil
	case isAck:
		c.unacked = 0
	case c.held && (!small || !c.frames.between()):
		if err := c.release(); err != nil {
			return 0, err
		}
		c.unacked = len(b)
	}
	return c.Conn.Write(b)
}

func (c *ackDelayer) release() error {
	c.held, c.unacked = false, 0
	_, err := c.Conn.Write([]byte(estimatorAck))
	return err
}

// flush sends an acknowledgment that is still held. Closing the connection unblocks it.
func (c *ackDelayer) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.armed = false; c.held && c.release() != nil {
		_ = c.Close() // a part of the frame may have been sent
	}
}

// frameTracker follows the boundaries in a stream of HTTP/2 frames (RFC 9113, section 4).
type frameTracker struct {
	header    [9]byte
	filled    int  // bytes of header that have been seen
	payload   int  // bytes of the current frame that are still to come
	continued bool // a header block is incomplete
}

// between reports whether another frame may be inserted here.
func (t *frameTracker) between() bool { return t.filled == 0 && t.payload == 0 && !t.continued }

func (t *frameTracker) advance(b []byte) {
	const headers, continuation, endHeaders = 0x1, 0x9, 0x4
	for len(b) > t.payload {
		n := copy(t.header[t.filled:], b[t.payload:])
		b, t.payload = b[t.payload+n:], 0
		if t.filled += n; t.filled == len(t.header) {
			h := &t.header
			t.filled, t.payload = 0, int(h[0])<<16|int(h[1])<<8|int(h[2])
			t.continued = (h[3] == headers || h[3] == continuation) && h[4]&endHeaders == 0
		}
	}
	t.payload -= len(b)
}
