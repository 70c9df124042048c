package certs

import (
	"crypto/tls"
	"net"
	"os"
	"sync"
)

const (
	recordBytes = 16 << 10  // the most that one record of TLS carries
	gatherBytes = 256 << 10 // of a large write, so much goes into one system call
)

// buffer has room for gatherBytes as records. Connections borrow one only while something large passes.
type buffer [gatherBytes + 8<<10]byte

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// Conn is an encrypted connection whose handshake is done. crypto/tls makes a system call for each record and gives one record
// to each Read; Conn needs about as few of both as a plain connection. One goroutine may read at a time, and any may write.
type Conn struct {
	net.Conn // the plain one. Close closes just that: the closing alert of TLS could wait for a peer that does not read
	tls      *tls.Conn
	socket   socket
	// firstError, if set, may replace the error of the first Read. In TLS 1.3 only that tells a client that its certificate is refused.
	firstError func(error) error

	writing sync.Mutex
	joined  []byte // of WritePair; at most a record
}

func newConn(plain net.Conn) *Conn { return &Conn{Conn: plain, socket: socket{Conn: plain}} }

// ConnectionState is what the handshake has established.
func (c *Conn) ConnectionState() tls.ConnectionState { return c.tls.ConnectionState() }

// Read waits for a record, and adds those that have come with it.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.tls.Read(b)
	if explain := c.firstError; explain != nil {
		if c.firstError = nil; err != nil {
			return n, explain(err)
		}
	}
	c.socket.bufferedOnly = true
	for more := err; more == nil && n < len(b); {
		var m int
		m, more = c.tls.Read(b[n:]) // a real error is kept by crypto/tls for the next Read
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

// WritePair writes a short head and a body as if they were one piece. It stands in for writev.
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

// socket is the plain connection as crypto/tls sees it.
type socket struct {
	net.Conn

	received     int // bytes, counted up to gatherBytes: before that no buffer is lent, so strangers get none
	unread       []byte
	in           *buffer // in which unread lies; nil: none is borrowed
	streaming    bool    // the last system call brought all that was asked for: more may wait
	bufferedOnly bool    // Read makes no system call

	mu       sync.Mutex // crypto/tls writes while it reads, too: alerts, and changes of keys
	out      *buffer    // nil: records are written at once
	gathered int
}

func (s *socket) Read(b []byte) (n int, err error) {
	if len(s.unread) == 0 {
		switch {
		case s.bufferedOnly:
			return 0, os.ErrDeadlineExceeded // the one kind of error after which crypto/tls reads on
		case !s.streaming:
			n, err = s.Conn.Read(b)
			s.received = min(s.received+n, gatherBytes)
			s.streaming = n == len(b) && s.received == gatherBytes
			return n, err
		}
		s.in = buffers.Get().(*buffer)
		if n, err = s.Conn.Read(s.in[:]); n > 0 {
			err = nil // it comes again
		}
		s.unread, s.streaming = s.in[:n], n == len(s.in)
	}
	n = copy(b, s.unread)
	if s.unread = s.unread[n:]; len(s.unread) == 0 && s.in != nil {
		buffers.Put(s.in)
		s.in, s.unread = nil, nil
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

// gather holds records back until flush, or until a buffer is full.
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
