package httpapi

import (
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"mime"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/queues"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/server/api"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/origin"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

const (
	connsMax = 16 << 10 // as for gRPC; the limit for all clients together applies too
	// headerBytesMax limits the request line and the headers. It allows for two keys of the maximum
	// length with every byte escaped.
	headerBytesMax = 64 << 10
	headerTimeout  = 30 * time.Second
	// idleTimeout is longer than the time for which clients and proxies usually keep an unused
	// connection, so that the node does not close one just as a request is sent.
	idleTimeout = 5 * time.Minute
	// sheddingMax is how many refusals run for each turn of the node's other work.
	sheddingMax = 8
)

// Options configures a Server.
type Options struct {
	Node  identity.Node
	Guard *access.Guard
	Meter *usage.Meter
	// Names returns the host names by which the node may be addressed without TLS.
	Names func() []string
	Log   *log.Logger // for errors of net/http
}

// Server serves the HTTP API of one node.
type Server struct {
	options  Options
	port     *admission.Port
	port2    *admission.Port // for HTTP/2, which buffers a part of each body
	methods  map[string]api.Method
	service  *api.Service
	http     *mux.HTTPServer
	shedding chan struct{} // see exchange.shed
}

// New returns a Server for the methods of a service. The caller must close it.
func New(service *api.Service, o Options) *Server {
	port, port2 := *service.Port(), *service.Port()
	port.WindowBytes = 0 // a body that waits for memory stays in the socket
	port2.WindowBytes = mux.HTTP2WindowBytes
	s := &Server{options: o, port: &port, port2: &port2, methods: service.Methods(), service: service}
	s.shedding = make(chan struct{}, sheddingMax)
	s.http = mux.NewHTTPServer(&http.Server{
		Handler: http.HandlerFunc(s.serve), ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: headerBytesMax, ErrorLog: o.Log,
	})
	return s
}

// Protocol returns the entry for mux.HTTP.
func (s *Server) Protocol() mux.Protocol {
	return mux.Protocol{Serve: s.http.ServeConn, ConnsMax: connsMax, Clients: true, HTTP2: true, Refuse: refuse}
}

// Drain closes each connection once it is idle. It returns when all are closed or ctx is done.
func (s *Server) Drain(ctx context.Context) { _ = s.http.Shutdown(ctx) } // fails only if ctx is done

// Close closes all connections.
func (s *Server) Close() { _ = s.http.Close() } // fails only if a listener does, which these never do

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	x := &exchange{server: s, w: w, r: r, control: http.NewResponseController(w)}
	protect(w.Header())
	if r.ContentLength != 0 { // net/http reads the rest of a body even if the request is refused
		_ = x.control.SetReadDeadline(transferDeadline(0))
	}
	ctx := callContext(r)
	if r.URL.Path == "/readyz" &&
		(r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions) {
		s.serveReadiness(ctx, w)
		return
	}
	if status, err := s.admit(ctx, r); err != nil {
		w.Header().Set("Connection", "close")
		x.failWith(status, err)
		return
	}
	if r.Method == http.MethodGet && r.URL.Path == "/v1/openapi.json" {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write([]byte(apipb.OpenAPI)) // fails only if the client has disconnected
		return
	}
	if s.asksForCluster(r) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, "{\"cluster_id\":\"%d\"}\n", s.options.Node.ClusterID())
		return
	}
	var allowed []string
	x.route, x.path, allowed = findRoute(r)
	switch {
	case x.route != nil:
		if err := x.run(ctx); err != nil {
			x.discardBody()
			x.fail(err)
		}
	case allowed != nil:
		x.discardBody()
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		x.failWith(http.StatusMethodNotAllowed,
			kv.Errorf(kv.Invalid, "this path takes %s, not %.16s", strings.Join(allowed, " or "), methodOf(r)))
	default:
		x.discardBody()
		x.failWith(http.StatusNotFound, kv.Errorf(kv.Invalid,
			"%.128q is not a path of the API: keys are at /v1/KEYSPACE/keys/KEY, and /v1/openapi.json lists all paths; the console and the metrics are on the admin port", r.URL.Path))
	}
}

// serveReadiness responds to a load balancer, which has no credentials and may use any host name.
// The response therefore omits the reason. HAProxy's default method is OPTIONS.
func (s *Server) serveReadiness(ctx context.Context, w http.ResponseWriter) {
	if s.options.Guard.CallerOf(ctx).Rights().Known() != nil {
		w.Header().Set("Connection", "close") // an anonymous connection that lingers is logged as refused
	}
	if s.service.Ready() {
		fmt.Fprintln(w, "ok")
	} else {
		http.Error(w, "not ready: /readyz on the admin port gives the reason", http.StatusServiceUnavailable)
	}
}

// programHeader shows that a request is not from a web page, which cannot set a header whose name
// starts with Sec-. DNS rebinding is then ruled out, whatever name a proxy has put in Host.
const programHeader = "Sec-Kvd-Client"

// These headers are in canonical form, which saves an allocation for each request.
var (
	clusterHeader = http.CanonicalHeaderKey(identity.Header)
	processHeader = http.CanonicalHeaderKey(queues.ProcessHeader)
)

// asksForCluster reports whether r is the one call that needs no authentication. Clients send it to
// decide whether the node may see their token.
func (s *Server) asksForCluster(r *http.Request) bool {
	return r.Method == http.MethodGet && r.URL.Path == "/v1/_cluster"
}

// protect sets the headers that keep a browser from running a response, from caching it, and from
// giving it to a page of another origin.
func protect(h http.Header) {
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; sandbox")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// callContext returns a context that presents the caller of r as that of a gRPC call does.
func callContext(r *http.Request) context.Context {
	conn := mux.ConnOf(r)
	p := &peer.Peer{Addr: conn.RemoteAddr(), LocalAddr: conn.LocalAddr()}
	if t, ok := conn.(interface{ ConnectionState() tls.ConnectionState }); ok {
		p.AuthInfo = credentials.TLSInfo{State: t.ConnectionState()}
	}
	headers := metadata.MD{wire.TokenHeader: r.Header.Values(wire.TokenHeader)}
	if process := r.Header[processHeader]; process != nil {
		headers[queues.ProcessHeader] = process
	}
	return metadata.NewIncomingContext(peer.NewContext(r.Context(), p), headers)
}

// admit decides whether a request is served at all. It returns the status of a refusal, or 0 for
// the usual status of the error's kind.
func (s *Server) admit(ctx context.Context, r *http.Request) (status int, _ *kv.Error) {
	guard := s.options.Guard
	rights, conn := guard.CallerOf(ctx).Rights(), mux.ConnOf(r)
	client := s.options.Meter.CallerOf(ctx, rights)
	if err := checkNotFromPage(r); err != nil {
		return 0, guard.Refused(client.Denied(err))
	}
	// With TLS, a browser itself refuses a name that is not in the node's certificate.
	if !certs.PeerOfCall(ctx).Encrypted && r.Header.Get(programHeader) == "" &&
		!origin.KnownHost(r.Host, s.options.Names()) {
		return 0, guard.Refused(client.Denied(denial("the Host header is not a name of this node: use an IP address, localhost or the name in --advertise, or add the name to --http-hosts")))
	}
	node := s.options.Node
	err := identity.Admit(node, r.Header[clusterHeader])
	if err == nil && s.asksForCluster(r) && node.ClusterID() == 0 {
		err = identity.ErrNoCluster
	}
	if err != nil || s.asksForCluster(r) {
		return 0, err
	}
	switch err := guard.Refused(client.Denied(rights.OverHTTP().Known())); {
	case err != nil && err.Kind == kv.Denied:
		return http.StatusUnauthorized, err
	case err != nil:
		return 0, err
	}
	if strings.HasPrefix(r.URL.Path, "/v1/_") { // no other path is exempt from limits
		if route, _, _ := findRoute(r); route != nil {
			client.Calling(route.call)
		}
	}
	return 0, client.Connect(conn.LocalAddr(), conn.RemoteAddr())
}

func denial(why string) *kv.Error {
	return (&kv.Error{Kind: kv.Denied, What: why}).WithMessage("%s", why)
}

// checkNotFromPage refuses a request that a browser sends for a web page. The node serves no pages,
// so every page is foreign.
func checkNotFromPage(r *http.Request) *kv.Error {
	// A page's images, scripts and links have no Origin header. "none" is an address that the user
	// has typed.
	site := r.Header.Get("Sec-Fetch-Site")
	if origin.Check(r, nil) != nil || site != "" && site != "none" {
		return denial("requests from web pages are refused: call kvd from your server instead")
	}
	// Old browsers post forms with neither header. Other clients, such as curl, use the same types.
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if r.Method == http.MethodPost && kind != "application/json" && strings.HasPrefix(r.UserAgent(), "Mozilla/") {
		return denial("a POST from a browser could be a web page's form: send it with Content-Type: application/json")
	}
	return nil
}
