package etcdapi

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/version"

	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/kv"
)

// httpMagic is the prefix by which HTTP connections are recognized. Only GET requests are served.
const httpMagic = "GET "

// httpConnsMax is the maximum number of HTTP connections, which come from health probes and metrics
// scrapers.
const httpConnsMax = 256

// Protocols returns the protocols other than gRPC that an etcd port serves.
func (s *Server) Protocols() mux.Protocols {
	return ProtocolsOf(func() *Server { return s })
}

// ProtocolsOf is like Protocols, for a port that opens before its Server exists. server is called
// for each connection and may block. If it returns nil, the connection is closed.
func ProtocolsOf(server func() *Server) mux.Protocols {
	serve := func(c net.Conn) {
		if s := server(); s != nil {
			s.serveHTTP(c)
		}
	}
	return mux.Protocols{httpMagic: {Serve: serve, ConnsMax: httpConnsMax, Clients: true, Public: true}}
}

func (s *Server) newHTTP() *http.Server {
	m := http.NewServeMux()
	m.HandleFunc("GET /version", s.serveVersion)
	m.HandleFunc("GET /health", s.serveHealth)
	m.HandleFunc("GET /livez", s.check("serializable_read"))
	m.HandleFunc("GET /readyz", s.check("serializable_read", "linearizable_read"))
	m.Handle("GET /metrics", s.metrics())
	return &http.Server{Handler: m, ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 30 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10}
}

// serveHTTP serves one connection until it closes. The caller has already consumed httpMagic.
func (s *Server) serveHTTP(c net.Conn) {
	one := &singleConn{Conn: c, from: io.MultiReader(strings.NewReader(httpMagic), c), closed: make(chan struct{})}
	l := &singleConnListener{conn: one, closed: make(chan struct{})}
	_ = s.http.Serve(l) // returns when the connection closes or the server shuts down
	if l.accepted {
		<-one.closed // a request may be in flight
	}
}

// singleConn is the connection of a singleConnListener. It replays the bytes that were already
// consumed, and signals when it is closed.
type singleConn struct {
	net.Conn
	from    io.Reader
	closed  chan struct{}
	closing sync.Once
}

func (c *singleConn) Read(b []byte) (int, error) { return c.from.Read(b) }

// Close implements net.Conn.
func (c *singleConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// singleConnListener is a net.Listener that returns one connection, and fails once that is closed.
type singleConnListener struct {
	conn     *singleConn
	accepted bool
	closed   chan struct{}
}

// Accept implements net.Listener.
func (l *singleConnListener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.conn, nil
	}
	select {
	case <-l.conn.closed:
	case <-l.closed:
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener. net/http calls it once.
func (l *singleConnListener) Close() error {
	close(l.closed)
	return nil
}

// Addr implements net.Listener.
func (l *singleConnListener) Addr() net.Addr { return l.conn.LocalAddr() }

// clusterVersion returns the etcd cluster version that kvd reports.
func clusterVersion() string {
	minor := version.Version[:strings.LastIndexByte(version.Version, '.')]
	return minor + ".0"
}

func (s *Server) serveVersion(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, version.Versions{Server: version.Version, Cluster: clusterVersion(), Storage: clusterVersion()})
}

// health is the response body of /health.
type health struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

func (s *Server) serveHealth(w http.ResponseWriter, r *http.Request) {
	if err := s.tryRead(r.Context(), r.URL.Query().Get("serializable") == "true"); err != nil {
		writeJSON(w, http.StatusServiceUnavailable, health{"false", "RANGE ERROR:" + err.Message})
		return
	}
	writeJSON(w, http.StatusOK, health{Health: "true"})
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(b) // fails only if the client has disconnected
}

// tryRead reads a key as a health check. If local is set, it reads this node's replica. Otherwise
// the read is linearizable and needs a quorum.
func (s *Server) tryRead(ctx context.Context, local bool) *kv.Error {
	const timeout = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	q := &kv.Revised{Range: &kv.Range{}, Local: local}
	s.space.fillRange(q.Range, &pb.RangeRequest{Key: []byte("health"), KeysOnly: true})
	ask := s.options.Store.Ask
	if local {
		ask = s.replicaFirst
	}
	_, err := ask(ctx, q)
	return err
}

// check returns the handler of a health probe. The response has one line per check if any check
// failed or the request has the verbose parameter.
func (s *Server) check(checks ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var report strings.Builder
		code := http.StatusOK
		for _, name := range checks {
			if err := s.tryRead(r.Context(), name == "serializable_read"); err != nil {
				report.WriteString("[-]" + name + " failed: " + err.Message + "\n")
				code = http.StatusServiceUnavailable
			} else {
				report.WriteString("[+]" + name + " ok\n")
			}
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(code)
		if code != http.StatusOK || r.URL.Query().Has("verbose") {
			_, _ = io.WriteString(w, report.String())
		}
		if code == http.StatusOK {
			_, _ = io.WriteString(w, "ok\n")
		}
	}
}
