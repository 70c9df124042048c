package certs

import (
	"crypto/tls"
	"net"
	"os"
	"sync"
)

const (
	recordBytes = 16 << 10  // maximum payload of a TLS record
	gatherBytes = 256 << 10 // a large write sends this many bytes per system call
)

// buffer holds gatherBytes of payload plus the overhead of TLS records. A connection borrows a
// buffer only for the duration of a large transfer.
type buffer [gatherBytes + 8<<10]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// Conn is an encrypted connection that has completed its handshake. crypto/tls makes one system
// call per record and returns one record per Read. Conn batches records, so it needs about as few
// system calls and Reads as a plain connection. Only one goroutine may read at a time. Writes may
// be concurrent.
type Conn struct {
	// The embedded Conn is the underlying plain connection. Close closes it directly, because
	// sending the TLS close alert could block on a peer that is not reading.
	net.Conn
	tls    *tls.Conn
	socket socket
	// firstError, if set, may replace the error of the first Read. In TLS 1.3, that error is the
	// only way for a client to learn that its certificate was rejected.
	firstError func(error) error
	vouched    *tls.ConnectionState // set if the connection was accepted under the rules of Files
	http1      bool                 // see OfferedHTTP1

	writing sync.Mutex
	joined  []byte // scratch space for WritePair; at most one record
}

func newConn(plain net.Conn) *Conn { return &Conn{Conn: plain, socket: socket{Conn: plain}} }

// ConnectionState returns the TLS state of the connection.
func (c *Conn) ConnectionState() tls.ConnectionState {
	if c.vouched != nil {
		return *c.vouched
	}
	return c.tls.ConnectionState()
}

// OfferedHTTP1 reports whether the client of an accepted connection offered ProtocolHTTP1.
func (c *Conn) OfferedHTTP1() bool { return c.http1 }

// Read waits for one record, and then also returns the data of records that are already buffered.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.tls.Read(b)
	if explain := c.firstError; explain != nil {
		c.firstError = nil
		if err != nil {
			return n, explain(err)
		}
	}
	c.socket.bufferedOnly = true
	for more := err; more == nil && n < len(b); {
		var m int
		m, more = c.tls.Read(b[n:]) // crypto/tls returns a permanent error again from the next Read
		n += m
	}
	c.socket.bufferedOnly = false
	return n, err
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if err := c.WritePair(nil, b); err != nil {
		return 0, err
	}
	return len(b), nil
}

// WritePair writes a short head and a body as a single write. It is the TLS counterpart of writev.
func (c *Conn) WritePair(head, body []byte) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	if len(head)+len(body) > recordBytes {
		return c.writeLarge(head, body)
	}
	if len(head) > 0 {
		c.joined = append(append(c.joined[:0], head...), body...)
		body = c.joined
	}
	_, err := c.tls.Write(body)
	return err
}

func (c *Conn) writeLarge(head, body []byte) error {
	c.socket.gather()
	_, err := c.tls.Write(head)
	if err == nil {
		_, err = c.tls.Write(body)
	}
	if flushed := c.socket.flush(); err == nil {
		err = flushed
	}
	return err
}

// socket is the buffering layer between crypto/tls and the plain connection.
type socket struct {
	net.Conn

	// received counts the bytes read, up to gatherBytes. No read buffer is borrowed before that
	// limit is reached, so unauthenticated peers never get one.
	received     int
	unread       []byte
	in           *buffer // borrowed buffer that backs unread, or nil
	streaming    bool    // the last read filled its buffer, so more data may be waiting
	bufferedOnly bool    // Read must not make a system call

	// mu guards the write state. crypto/tls also writes during a Read, to send alerts and key
	// updates.
	mu       sync.Mutex
	out      *buffer // nil if records are written immediately
	gathered int
}

func (s *socket) Read(b []byte) (n int, err error) {
	if len(s.unread) == 0 {
		switch {
		case s.bufferedOnly:
			return 0, os.ErrDeadlineExceeded // report "no buffered data" as a timeout, which crypto/tls survives
		case !s.streaming:
			n, err = s.Conn.Read(b)
			s.received = min(s.received+n, gatherBytes)
			s.streaming = n == len(b) && s.received == gatherBytes
			return n, err
		}
		s.in = buffers.Get().(*buffer)
		n, err = s.Conn.Read(s.in[:])
		if n > 0 {
			err = nil // the next read returns the error again
		}
		s.unread = s.in[:n]
		s.streaming = n == len(s.in)
	}
	n = copy(b, s.unread)
	s.unread = s.unread[n:]
	if len(s.unread) == 0 && s.in != nil {
		buffers.Put(s.in)
		s.in = nil
		s.unread = nil
	}
	return n, err
}

func (s *socket) Write(record []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == nil {
		return s.Conn.Write(record)
	}
	if s.gathered+len(record) > len(s.out) {
		if err := s.writeGathered(); err != nil {
			return 0, err
		}
	}
	s.gathered += copy(s.out[s.gathered:], record)
	return len(record), nil
}

// gather starts buffering records. They are written by flush, or when the buffer is full.
func (s *socket) gather() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out = buffers.Get().(*buffer)
}

func (s *socket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.writeGathered()
	buffers.Put(s.out)
	s.out = nil
	return err
}

func (s *socket) writeGathered() error {
	_, err := s.Conn.Write(s.out[:s.gathered])
	s.gathered = 0
	return err
}
