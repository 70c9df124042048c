package api

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"time"

	"go.etcd.io/etcd/api/v3/version"

	"github.com/kvd-db/kvd/internal/transport/mux"
)

// The etcd version that kvd reports. Clients enable features by it, so it is raised by hand, and
// not by an update of etcd's module. Patroni cannot parse a version with a suffix.
const (
	Version        = "3.7.3"
	clusterVersion = "3.7.0"
)

const (
	// probeConnsMax is the maximum number of connections that start with one of probeMagics and
	// have made no call through the gateway. They come from health probes and metrics scrapers.
	probeConnsMax = 256
	// probeConnsReserved of them are served even if clients have taken all other connections.
	probeConnsReserved = 8
	// gatewayConnsMax is the maximum number of connections to the gateway. It equals that of gRPC.
	gatewayConnsMax = 16 << 10
)

var probeMagics = []string{"GET ", "HEAD", "OPTI"}

// Protocols returns the protocols other than gRPC that an etcd port serves.
func (s *Server) Protocols() mux.Protocols {
	return ProtocolsOf(func() *Server { return s })
}

// ProtocolsOf is like Protocols, for a port that opens before its Server exists. server is called
// for each connection and may block. If it returns nil, the connection is closed.
func ProtocolsOf(server func() *Server) mux.Protocols {
	serve := func(c net.Conn) {
		if s := server(); s != nil {
			s.http.ServeConn(c)
		}
	}
	all := mux.Protocols{mux.HTTP: {
		Serve:    serve,
		ConnsMax: gatewayConnsMax,
		Clients:  true,
		HTTP2:    true,
		Refuse:   mux.RefuseHTTP(http.StatusServiceUnavailable),
	}}
	for _, magic := range probeMagics {
		all[magic] = mux.Protocol{
			Serve:    serve,
			ConnsMax: probeConnsMax,
			Reserved: probeConnsReserved,
			Clients:  true,
			Public:   true,
			Replay:   true,
		}
	}
	return all
}

// httpTimeout bounds the reading of a request and the writing of a probe's response. Probes and
// scrapers give up sooner. The JSON gateway lifts it for streams, and for bodies above
// memory.LongBodyBytes.
const httpTimeout = 30 * time.Second

// newHTTP returns the HTTP server. Its requests are canceled when ctx is done.
//
// Three of etcd's paths are left out, and no client library uses them. /debug/vars shows the command
// line to anyone, and /metrics has its figures. /version and /members on a peer URL serve etcd's
// members when they join, and a cluster never mixes those with kvd's.
func (s *Server) newHTTP(ctx context.Context, g *gateway) *mux.HTTPServer {
	m := http.NewServeMux()
	m.Handle("/", s.Monitoring())
	if !s.options.NoGateway {
		m.Handle("/v3/", g)
		m.Handle("/v3beta/", g)
	}
	m.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, version.Versions{Server: Version, Cluster: clusterVersion, Storage: clusterVersion})
	})
	return mux.NewHTTPServer(&http.Server{
		Handler:           m,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       httpTimeout,
		WriteTimeout:      httpTimeout,
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		BaseContext:       func(net.Listener) context.Context { return ctx },
	})
}

// Monitoring returns a handler that serves only the metrics and the health checks. They need no
// authentication.
func (s *Server) Monitoring() http.Handler {
	m := http.NewServeMux()
	m.Handle("GET /metrics", s.metrics())
	m.HandleFunc("GET /health", s.serveHealth)
	for path, checks := range s.healthChecks() {
		m.Handle("GET "+path, checks)
		for i, c := range checks {
			m.Handle("GET "+path+"/"+c.name, checks[i:i+1])
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions { // HAProxy's default check, which etcd accepts on every path
			w.Header().Set("Allow", "GET, HEAD, OPTIONS")
			return
		}
		m.ServeHTTP(w, r)
	})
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
