package mux

import (
	"bytes"
	"net"

	"golang.org/x/net/http2"
)

// These limit the requests and bytes that an unauthenticated HTTP/2 connection may send until all its
// requests have ended.
const (
	gateRequestsMax = 16
	gateBytesMax    = 64 << 10
)

// frameHeadBytes is the size of an HTTP/2 frame's header.
const frameHeadBytes = 9

// gate limits the memory of a mixed connection until it is admitted. It counts frames, because
// net/http also holds a request before and after its handler, for as long as the client accepts no
// response. The excess waits in the socket, so a burst of calls with a valid token loses none.
type gate struct {
	conn *conn
	idle chan struct{} // signals that the last open request has ended

	// The reader of the connection owns these fields.
	requests, bytes int    // read since the connection was idle
	header          []byte // the part of a frame's header that has been read
	payload         int    // bytes before the next header
}

func (g *gate) noteIdle() {
	select {
	case g.idle <- struct{}{}:
	default:
	}
}

func (g *gate) read(b []byte) (int, error) {
	c := g.conn
	if !c.provisional.Load() {
		return c.Read(b)
	}
	// With a signal in g.idle, wait returns at once, and only resets the counts.
	if len(g.idle) > 0 || g.requests > gateRequestsMax || g.bytes > gateBytesMax {
		g.wait()
		if c.ended.Load() {
			return 0, net.ErrClosed // TLS may have buffered further requests
		}
	}
	// A read never crosses the end of a header or a payload, so the limits are checked again before
	// net/http sees the next frame.
	if g.payload > 0 {
		n, err := c.Read(b[:min(len(b), g.payload)])
		g.payload -= n
		g.bytes += n
		return n, err
	}
	n, err := c.Read(b[:min(len(b), frameHeadBytes-len(g.header))])
	g.header = append(g.header, b[:n]...)
	if len(g.header) == frameHeadBytes {
		frame, _ := http2.ReadFrameHeader(bytes.NewReader(g.header)) // fails only for a partial header
		g.header = g.header[:0]
		g.payload = int(frame.Length)
		if frame.Type == http2.FrameHeaders {
			g.requests++
		}
	}
	return n, err
}

// wait returns once the connection is idle, admitted or closed. It allows as much time as an
// anonymous connection has to authenticate.
func (g *gate) wait() {
	defer g.conn.listener.delays.after(sniffTimeout, g.conn.end).stop()
	select {
	case <-g.idle:
		g.requests = 0
		g.bytes = 0
	case <-g.conn.decided:
	}
}
