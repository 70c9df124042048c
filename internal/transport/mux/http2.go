package mux

import (
	"context"
	"crypto/tls"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/test/bufconn"

	"github.com/kvd-db/kvd/internal/transport/certs"
)

// A TLS client that offers both h2 and http/1.1 may be curl, a gRPC client, or a proxy that sends
// both kinds of request on one connection. net/http serves such a mixed connection, and its gRPC
// calls are forwarded to Accept over a connection in memory. grpc.Server.ServeHTTP would be shorter,
// but it skips the tap that authorizes calls, has no flow control, and cannot stop gracefully.

// HTTP2WindowBytes is how much of an unread body an HTTPServer buffers for an HTTP/2 request.
const HTTP2WindowBytes = 128 << 10

const (
	mixedStreamsMax = 1024 // requests in flight on a connection; a proxy then opens another
	mixedProbesMax  = 4    // those that run at once without authentication
	frameBytesMax   = 16 << 10
)

func mixedConfig() *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams:      mixedStreamsMax,
		MaxReadFrameSize:          frameBytesMax,
		MaxReceiveBufferPerStream: HTTP2WindowBytes,
		// With less, the requests that wait for memory could block the one that holds it.
		MaxReceiveBufferPerConnection: mixedStreamsMax * HTTP2WindowBytes,
	}
}

// preferHTTP2 returns a list of ALPN protocols in which http/1.1 comes last.
func preferHTTP2(alpn []string) []string {
	if i := slices.Index(alpn, certs.ProtocolHTTP1); i >= 0 {
		return slices.Concat(alpn[:i], alpn[i+1:], alpn[i:i+1])
	}
	return alpn
}

// isMixed reports whether a connection that starts with first may carry both gRPC and HTTP.
func (c *conn) isMixed(first []byte) bool {
	t, ok := c.Conn.(*certs.Conn)
	return ok && t.OfferedHTTP1() && string(first) == http2.ClientPreface[:MagicBytes] &&
		c.listener.protocols[HTTP].HTTP2
}

// mixedProtocol returns the kind and the protocol of a mixed connection. It may be a health probe,
// so it is treated like a GET unless it can have a client's slot.
func (c *conn) mixedProtocol() (kind string, p Protocol) {
	l := c.listener
	kind, p = l.protocols.find("GET ")
	if p.Public && c.known() {
		reserved := l.conns.setKind(c, HTTP)
		if reserved {
			kind, p = HTTP, l.protocols[HTTP]
		}
	}
	serve := p.Serve
	p.Replay = true
	p.Refuse = asHTTP2(p.Refuse)
	p.Serve = func(served net.Conn) {
		m := newMixedConn(served.(encryptedConn))
		defer m.finish()
		serve(m)
	}
	return kind, p
}

// mixedConn is a mixed connection as net/http sees it. It hides its TLS state, because net/http
// starts HTTP/2 only on a *tls.Conn or on a connection without TLS.
type mixedConn struct {
	net.Conn
	client   encryptedConn
	gate     gate
	state    tls.ConnectionState
	calls    *http.Transport // to the gRPC server
	probes   chan struct{}   // a semaphore
	ctx      context.Context // done once the connection has ended
	cancel   context.CancelFunc
	handlers sync.RWMutex // each handler holds a read lock
}

func newMixedConn(c encryptedConn) *mixedConn {
	m := &mixedConn{Conn: c, client: c, state: c.ConnectionState(), probes: make(chan struct{}, mixedProbesMax)}
	m.gate = gate{conn: c.conn, idle: make(chan struct{}, 1), payload: len(http2.ClientPreface)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.calls = &http.Transport{
		DialContext:        m.dial,
		MaxConnsPerHost:    1,
		DisableCompression: true,
		Protocols:          new(http.Protocols),
		HTTP2:              mixedConfig(),
	}
	m.calls.Protocols.SetUnencryptedHTTP2(true)
	return m
}

// Read implements net.Conn.
func (m *mixedConn) Read(b []byte) (int, error) { return m.gate.read(b) }

// finish closes the connections to the gRPC server and waits for the handlers, which net/http does
// not do for HTTP/2.
func (m *mixedConn) finish() {
	m.cancel()
	m.handlers.Lock() // stays locked, so that a handler that starts late does nothing
}

// serve passes a request to the gRPC server or to next.
func (m *mixedConn) serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if !m.handlers.TryRLock() {
		panic(http.ErrAbortHandler) // a return would mean status 200
	}
	defer m.handlers.RUnlock()
	defer r.Body.Close() // frees its buffer even if the client never reads the response
	r.TLS = &m.state
	switch kind := r.Header.Get("Content-Type"); {
	case r.Method == http.MethodPost && strings.HasPrefix(kind, "application/grpc") &&
		!strings.HasPrefix(kind, "application/grpc-"):
		m.forward(w, r)
		return
	case r.Method != http.MethodPost && m.client.listener.protocols["GET "].Public:
		_ = r.Body.Close() // a probe has none, and nothing is charged for it
		select {
		case m.probes <- struct{}{}:
			defer func() { <-m.probes }()
		case <-r.Context().Done():
			panic(http.ErrAbortHandler)
		}
	}
	next.ServeHTTP(w, r)
	if r.ContentLength > AnonymousBytesMax/2 && w.Header().Get("Connection") == "close" {
		// net/http resets the stream of a refused upload, and curl 7 drops a response that arrives
		// together with the reset.
		_ = r.Body.Close()
		_ = http.NewResponseController(w).Flush()
		select {
		case <-r.Context().Done():
		case <-time.After(refuseTimeout):
		}
	}
}

// forward runs a gRPC call.
func (m *mixedConn) forward(w http.ResponseWriter, r *http.Request) {
	h, control := w.Header(), http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // a call has its own deadline
	_ = control.SetWriteDeadline(time.Time{})
	h["Content-Type"] = []string{"application/grpc"}
	h["Content-Length"] = nil
	unavailable := func(prefix, why string) {
		h.Set(prefix+"Grpc-Status", "14")
		h.Set(prefix+"Grpc-Message", why)
	}
	// The gRPC server calls Admit only for the callers that it authenticates.
	if m.client.known() {
		admitted := Admit(m.RemoteAddr(), false)
		if !admitted {
			h.Set("Connection", "close")
			unavailable("", TooMany)
			return
		}
	}
	const lost = "the node ended the call without a status, and may be stopping: try another node"
	call := r.Clone(r.Context())
	call.RequestURI = ""
	call.URL.Scheme = "http"
	call.URL.Host = "kvd"
	response, err := m.calls.RoundTrip(call)
	if err != nil {
		unavailable("", lost)
		return
	}
	defer response.Body.Close()
	maps.Copy(h, response.Header)
	w.WriteHeader(response.StatusCode)
	if h.Get("Grpc-Status") != "" {
		return // these headers must end the stream, so they are not flushed
	}
	buffer := make([]byte, frameBytesMax)
	for err == nil {
		if err := control.Flush(); err != nil {
			break
		}
		var n int
		n, err = response.Body.Read(buffer)
		_, _ = w.Write(buffer[:n]) // after an error, Flush fails too
	}
	if err != io.EOF {
		unavailable(http.TrailerPrefix, lost)
		return
	}
	for name, values := range response.Trailer {
		h[http.TrailerPrefix+name] = values
	}
}

// dial opens a connection to the gRPC server. net.Pipe would deadlock, because both sides of HTTP/2
// write before they read.
func (m *mixedConn) dial(context.Context, string, string) (net.Conn, error) {
	pipes, accepted := bufconn.Listen(2*frameBytesMax), make(chan net.Conn)
	go func() {
		c, _ := pipes.Accept() // like Dial, it fails only after a Close
		accepted <- c
	}()
	near, _ := pipes.Dial()
	far := &forwardedConn{Conn: <-accepted, from: m, release: context.AfterFunc(m.ctx, func() { _ = near.Close() })}
	select {
	case m.client.listener.accepted <- far:
		return near, nil
	case <-m.client.listener.accepting.Done():
	case <-m.ctx.Done():
	}
	_ = far.Close()
	return nil, net.ErrClosed
}

// forwardedConn is the gRPC server's end of a connection in memory. It has the identity and the
// addresses of the client's connection, so Admit, DelayRead and Disconnect act on that one.
type forwardedConn struct {
	net.Conn
	from    *mixedConn
	release func() bool
}

// ConnectionState returns the result of the client's TLS handshake.
func (c *forwardedConn) ConnectionState() tls.ConnectionState { return c.from.state }

// LocalAddr implements net.Conn.
func (c *forwardedConn) LocalAddr() net.Addr { return c.from.LocalAddr() }

// RemoteAddr implements net.Conn.
func (c *forwardedConn) RemoteAddr() net.Addr { return c.from.RemoteAddr() }

// Close implements net.Conn.
func (c *forwardedConn) Close() error {
	c.release()
	return c.Conn.Close()
}
