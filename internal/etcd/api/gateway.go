package api

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/origin"
)

// gateway serves etcd's API as JSON over HTTP.
//
//	POST /v3/... ─► etcd's generated routes ─► gatewayConn ─► interceptors ─► service
//
// The generated code expects a gRPC connection. gatewayConn stands in for one, and calls the
// services directly. The peer of a call is therefore the HTTP connection itself: its certificate,
// its slot and its memory charges count as they do over gRPC, and no header can stand for them.
type gateway struct {
	server  *Server
	port    *admission.Port
	routes  *runtime.ServeMux
	methods map[string]gatewayMethod // by full name; read-only once serving starts
}

// gatewayMethod is a method of a service. Either unary or stream is set.
type gatewayMethod struct {
	service any
	unary   grpc.MethodHandler
	stream  *grpc.StreamDesc
}

var gatewayJSON = &jsonCodec{runtime.JSONPb{
	MarshalOptions: protojson.MarshalOptions{UseProtoNames: true},
	// Each level of a nested transaction has two messages.
	UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: 2 * decodedDepthMax},
}}

func newGateway(s *Server) *gateway {
	g := &gateway{server: s, port: s.options.admissionPort(), methods: map[string]gatewayMethod{}}
	g.routes = runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, gatewayJSON),
		runtime.WithDisablePathLengthFallback(), runtime.WithWriteContentLength(),
		runtime.WithErrorHandler(func(
			_ context.Context,
			_ *runtime.ServeMux,
			_ runtime.Marshaler,
			w http.ResponseWriter,
			_ *http.Request,
			err error,
		) {
			writeStatus(w, err)
		}),
		// This hook is the only one that runs after routing and before the body is read.
		runtime.WithMetadata(func(ctx context.Context, r *http.Request) metadata.MD {
			gatewayCallOf(ctx).begin(ctx, r)
			return nil
		}),
	)
	ctx, conn := context.Background(), gatewayConn{}
	// These functions only add routes, and never fail.
	_ = gw.RegisterKVHandlerClient(ctx, g.routes, pb.NewKVClient(conn))
	_ = gw.RegisterWatchHandlerClient(ctx, g.routes, pb.NewWatchClient(conn))
	_ = gw.RegisterLeaseHandlerClient(ctx, g.routes, pb.NewLeaseClient(conn))
	_ = gw.RegisterClusterHandlerClient(ctx, g.routes, pb.NewClusterClient(conn))
	_ = gw.RegisterMaintenanceHandlerClient(ctx, g.routes, pb.NewMaintenanceClient(conn))
	_ = gw.RegisterAuthHandlerClient(ctx, g.routes, pb.NewAuthClient(conn))
	addRecipeRoutes(g.routes)
	return g
}

// registrar returns a registrar that adds each service both to the gateway and to next.
func (g *gateway) registrar(next grpc.ServiceRegistrar) grpc.ServiceRegistrar {
	return gatewayRegistrar{g, next}
}

type gatewayRegistrar struct {
	*gateway
	next grpc.ServiceRegistrar
}

// RegisterService implements grpc.ServiceRegistrar.
func (r gatewayRegistrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		r.methods["/"+desc.ServiceName+"/"+m.MethodName] = gatewayMethod{service: service, unary: m.Handler}
	}
	for _, s := range desc.Streams {
		name := "/" + desc.ServiceName + "/" + s.StreamName
		s.Handler = r.port.Stream(name, s.Handler)
		r.methods[name] = gatewayMethod{service: service, stream: &s}
	}
	r.next.RegisterService(desc, service)
}

// gatewayMetadata maps the only headers that become metadata of a call to their keys. A gRPC client
// can send the same metadata.
var gatewayMetadata = map[string]string{
	"Authorization": "authorization", "Grpc-Metadata-Authorization": "authorization",
	"Grpc-Metadata-Token": "token", "Grpc-Metadata-Hasleader": "hasleader",
}

// callContext returns the context that the gRPC server would give to a call on r's connection.
func callContext(r *http.Request) context.Context {
	md := metadata.MD{}
	for header, key := range gatewayMetadata {
		md.Append(key, r.Header[header]...)
	}
	conn := mux.ConnOf(r)
	_, auth, _ := certs.ServerCredentials().ServerHandshake(conn) // only reads the TLS state
	return peer.NewContext(metadata.NewIncomingContext(r.Context(), md), &peer.Peer{
		Addr:      conn.RemoteAddr(),
		LocalAddr: conn.LocalAddr(),
		AuthInfo:  auth,
	})
}

// ServeHTTP implements http.Handler.
func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := g.checkOrigin(r); err != nil {
		w.Header().Set("Connection", "close")
		writeStatus(w, err)
		return
	}
	origin.Share(w, r)
	if r.Method == http.MethodOptions {
		return
	}
	c := &gatewayCall{gateway: g, ResponseWriter: w, http: http.NewResponseController(w)}
	defer c.end()
	_ = c.http.SetWriteDeadline(time.Time{}) // watches and locks wait indefinitely
	r = r.Clone(context.WithValue(callContext(r), gatewayCallKey{}, c))
	// The generated code gets only the header that it needs, and logs nothing about the others. It
	// skips the hook that calls begin if a request has no host.
	r.Header = http.Header{"Grpc-Timeout": r.Header["Grpc-Timeout"]}
	r.Host = "kvd"
	if rest, ok := strings.CutPrefix(r.URL.Path, "/v3beta/"); ok {
		r.URL.Path = "/v3/" + rest
		r.URL.RawPath = ""
	}
	g.routes.ServeHTTP(c, r)
}

// checkOrigin refuses requests from foreign web pages, and plaintext requests for a name that
// Options.Hosts does not list.
func (g *gateway) checkOrigin(r *http.Request) error {
	o := &g.server.options
	if err := origin.Check(r, o.Origins); err != nil {
		return grpcstatus.Error(codes.PermissionDenied, "etcdserver: "+err.Message)
	}
	if r.TLS == nil && len(o.Hosts) > 0 && !slices.Contains(o.Hosts, "*") && !origin.KnownHost(r.Host, o.Hosts) {
		return grpcstatus.Errorf(codes.PermissionDenied,
			"etcdserver: the host name %.128q is not in this node's whitelist: use a listed name, an IP address or TLS", r.Host)
	}
	return nil
}

// writeStatus responds with an error. It sends the text also under "error", where clients that were
// written for etcd 3.4 look for it.
func writeStatus(w http.ResponseWriter, err error) {
	s := grpcstatus.Convert(err)
	writeJSON(w, runtime.HTTPStatusFromCode(s.Code()), struct {
		Error   string `json:"error"`
		Code    uint32 `json:"code"`
		Message string `json:"message"`
	}{s.Message(), uint32(s.Code()), s.Message()})
}
