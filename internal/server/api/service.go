package api

import (
	"context"
	"log/slog"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
)

// Options connects a Service to its node.
type Options struct {
	Local router.Backend
	Certs *certs.Dialer // for connections to other nodes; nil means unencrypted
	Proof proof.Proof   // of the node's membership
	Guard *access.Guard
	Meter *usage.Meter
	Port  admission.Port // only its budget and sizes are used
	Ready func() error   // the node's readiness, for the health service
	Audit Auditor
	Log   *slog.Logger
}

// Auditor logs the administrative changes that users make.
type Auditor interface {
	Audit(ctx context.Context, user, call, request string, err *kv.Error)
}

// Service serves the API of one node.
type Service struct {
	guard    *access.Guard
	meter    *usage.Meter
	port     *admission.Port
	ready    func() error
	audit    Auditor
	router   *router.Router
	client   *client.Client
	delegate delegate

	draining context.Context // done once the node drains
	drain    context.CancelFunc

	descs []*grpc.ServiceDesc // with handlers that set up the call
}

// handlers implements all services of proto/apipb.
type handlers struct {
	*Service
	apipb.UnimplementedKeysServer
	apipb.UnimplementedLeasesServer
	apipb.UnimplementedLocksServer
	apipb.UnimplementedGroupsServer
	apipb.UnimplementedClusterServer
	apipb.UnimplementedCountersServer
	apipb.UnimplementedKeyspacesServer
	apipb.UnimplementedRangesServer
}

// waitingCalls lists the unary methods that can wait indefinitely.
var waitingCalls = []string{apipb.Locks_Lock_FullMethodName, apipb.Groups_Elect_FullMethodName}

// New returns a Service. The caller must close it.
func New(o Options) *Service {
	s := &Service{guard: o.Guard, meter: o.Meter, port: &o.Port, ready: o.Ready, audit: o.Audit}
	s.port.Status = func(err *kv.Error) error { return Fail(err) }
	s.port.Exempt = map[string]bool{}
	s.port.Pages = nil
	for _, name := range waitingCalls {
		s.port.Exempt[name] = true
	}
	s.draining, s.drain = context.WithCancel(context.Background())
	s.router = router.New(router.Config{Certs: o.Certs, Log: o.Log, Local: o.Local, Gate: authorizer{}, Proof: o.Proof})
	shared := client.Internal.Delegate(s.router)
	s.client = shared.Client
	s.delegate = shared
	for _, d := range []*grpc.ServiceDesc{
		&apipb.Keys_ServiceDesc, &apipb.Leases_ServiceDesc, &apipb.Locks_ServiceDesc,
		&apipb.Groups_ServiceDesc, &apipb.Cluster_ServiceDesc,
		&apipb.Counters_ServiceDesc, &apipb.Keyspaces_ServiceDesc, &apipb.Ranges_ServiceDesc,
	} {
		s.descs = append(s.descs, s.wrap(d))
	}
	return s
}

// Drain rejects new calls, and ends the streams and the calls that wait for their turn. Their
// callers continue at another node.
func (s *Service) Drain() { s.drain() }

// Close fails all calls in flight, and closes the connections to other nodes.
func (s *Service) Close() {
	s.drain()
	_ = s.client.Close() // never fails
}

// Ready reports whether a load balancer should send calls to this node.
func (s *Service) Ready() bool {
	return s.draining.Err() == nil && s.ready() == nil
}

// Port returns the settings with which the calls of s are charged to the memory budget.
func (s *Service) Port() *admission.Port { return s.port }

// Method is one method of the API, for a transport other than gRPC. Its handler takes the caller
// from the context's gRPC peer and metadata.
type Method struct {
	Service any // the first argument of the handler
	Unary   grpc.MethodHandler
	Stream  grpc.StreamHandler // set instead of Unary
}

// Methods returns all methods by their full names.
func (s *Service) Methods() map[string]Method {
	all := map[string]Method{}
	for _, d := range s.descs {
		for _, m := range d.Methods {
			all[fullName(d, m.MethodName)] = Method{Service: handlers{Service: s}, Unary: m.Handler}
		}
		for _, m := range d.Streams {
			all[fullName(d, m.StreamName)] = Method{Service: handlers{Service: s}, Stream: m.Handler}
		}
	}
	return all
}

func fullName(d *grpc.ServiceDesc, method string) string { return "/" + d.ServiceName + "/" + method }

// Nodes implements apipb.ClusterServer.
func (h handlers) Nodes(ctx context.Context, _ *apipb.NodesRequest) (*apipb.NodesResponse, error) {
	// Any keyspace's map lists the nodes, and that of all keyspaces can be large.
	err := h.router.Refresh(ctx, client.KeyspaceDefault)
	if err != nil && err.Kind == kv.NotFound {
		err = h.router.Refresh(ctx, "")
	}
	if err != nil {
		return nil, err
	}
	a := &apipb.NodesResponse{}
	for _, n := range h.router.Nodes() {
		if !n.Replaced {
			a.Nodes = append(a.Nodes, &apipb.Node{Id: uint64(n.ID), Address: n.Address, Locality: n.Locality})
		}
	}
	return a, nil
}
