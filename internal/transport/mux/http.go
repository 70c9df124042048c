package mux

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
)

// HTTP is a key of Protocols that stands for the magics of all HTTP/1 methods that have no entry of
// their own. Its connections share one limit.
const HTTP = "http1"

var httpMagics = []string{"GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PATC"}

// find returns the connection kind and the protocol for a magic. The kind is Calls if no protocol
// matches.
func (all Protocols) find(magic string) (kind string, _ Protocol) {
	if p, ok := all[magic]; ok {
		return magic, p
	}
	if p, ok := all[HTTP]; ok && slices.Contains(httpMagics, magic) {
		p.Replay = true
		return HTTP, p
	}
	return Calls, Protocol{}
}

// HTTPServer is an http.Server that is given its connections one at a time, by Protocol.Serve.
type HTTPServer struct {
	*http.Server
	ended sync.Map // maps each net.Conn being served to a channel that is closed when it has ended
}

type connKey struct{}

// NewHTTPServer wraps s and its Handler, and replaces its ConnContext, ConnState, Protocols and
// HTTP2.
func NewHTTPServer(s *http.Server) *HTTPServer {
	h := &HTTPServer{Server: s}
	s.Protocols = new(http.Protocols)
	s.HTTP2 = mixedConfig()
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true) // see mixedConn
	next := s.Handler
	if next == nil {
		next = http.DefaultServeMux
	}
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m, ok := r.Context().Value(connKey{}).(*mixedConn); ok {
			m.serve(w, r, next)
		} else {
			next.ServeHTTP(w, r)
		}
	})
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c)
	}
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if m, ok := c.(*mixedConn); ok && state == http.StateIdle {
			m.gate.noteIdle()
		}
		if ended, ok := h.ended.Load(c); ok && (state == http.StateClosed || state == http.StateHijacked) {
			close(ended.(chan struct{}))
		}
	}
	return h
}

// ServeConn serves a connection, and returns once it has closed and its last handler has returned.
// It returns immediately if the server has shut down.
func (h *HTTPServer) ServeConn(c net.Conn) {
	l := &oneConn{conn: c, ended: make(chan struct{}), closed: make(chan struct{})}
	h.ended.Store(c, l.ended)
	defer h.ended.Delete(c)
	_ = h.Serve(l) // returns when the connection ends or the server shuts down
	if l.accepted {
		<-l.ended // a request may be in flight
	}
}

// ConnOf returns the connection of a request that an HTTPServer serves. Its RemoteAddr is the
// argument for Admit, and its LocalAddr that for Disconnect.
func ConnOf(r *http.Request) net.Conn {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	if m, ok := c.(*mixedConn); ok {
		return m.client
	}
	return c
}

// oneConn is a net.Listener that returns one connection, and fails once that has ended.
type oneConn struct {
	conn          net.Conn
	accepted      bool
	ended, closed chan struct{}
}

// Accept implements net.Listener.
func (l *oneConn) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.conn, nil
	}
	select {
	case <-l.ended:
	case <-l.closed:
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener. net/http calls it once.
func (l *oneConn) Close() error {
	close(l.closed)
	return nil
}

// Addr implements net.Listener.
func (l *oneConn) Addr() net.Addr { return l.conn.LocalAddr() }
