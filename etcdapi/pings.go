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
	// ackDelayMax exceeds the time of a typical write. The estimator has no timeout.
	ackDelayMax = 10 * time.Millisecond
	// joinedBytesMax is the size up to which a response is copied to save a second write.
	joinedBytesMax = 8 << 10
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

// ackDelayer sends the acknowledgment of a client's ping together with the next response. etcd's Go
// client pings after almost every response, and a packet of its own for each acknowledgment would cost
// both sides a system call and a wake-up. The bytes on the connection and their order do not change.
// The client opens its window without waiting for the acknowledgment, so no response is delayed.
type ackDelayer struct {
	net.Conn
	mu    sync.Mutex
	held  bool // an estimatorAck has not been sent yet
	armed bool // flush will run
}

type joinBuffer [len(estimatorAck) + joinedBytesMax]byte

var joinBuffers = sync.Pool{New: func() any { return new(joinBuffer) }}

// Write implements net.Conn.
func (c *ackDelayer) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.held && string(b) == estimatorAck:
		if c.held = true; !c.armed {
			c.armed = true
			time.AfterFunc(ackDelayMax, c.flush)
		}
		return len(b), nil
	case c.held && len(b) <= joinedBytesMax:
		return c.writeAfterAck(b)
	case c.held:
		if _, err := c.writeAfterAck(nil); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

func (c *ackDelayer) writeAfterAck(b []byte) (int, error) {
	c.held = false
	buffer := joinBuffers.Get().(*joinBuffer)
	defer joinBuffers.Put(buffer)
	n, err := c.Conn.Write(append(append(buffer[:0], estimatorAck...), b...))
	return max(n-len(estimatorAck), 0), err
}

// flush sends an acknowledgment that no response has carried. Closing the connection unblocks it.
func (c *ackDelayer) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.armed = false; c.held {
		if _, err := c.writeAfterAck(nil); err != nil {
			_ = c.Close() // the stream of frames may have a gap
		}
	}
}
