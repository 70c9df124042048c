package server

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/wire"
)

// local is the backend as the server's router uses it: within the limits, and with questions passed on.
type localBackend struct {
	router.Backend
	server *Server
}

// Version forwards the cluster version of a backend that knows it, as a host does.
func (l localBackend) Version() kv.Version {
	if b, ok := l.Backend.(router.Versioned); ok {
		return b.Version()
	}
	return kv.VersionOldest
}

// Submit hands over those requests that are within the limits.
func (l localBackend) Submit(batch []*kv.Submission) {
	within := make([]*kv.Submission, 0, len(batch))
	for _, s := range batch {
		if err := checkLimits(s.Request); err != nil {
			s.Caller.Answer(nil, err)
			continue
		}
		within = append(within, s)
	}
	if len(within) > 0 {
		l.Backend.Submit(within)
	}
}

// Admin asks whoever leads what the question is about.
func (l localBackend) Admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	return l.server.admin(ctx, q)
}

// admin asks the backend, and if that does not lead what the question is about, the node
// that does.
func (s *Server) admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	a, err := s.backend.Admin(ctx, q)
	if err == nil {
		return a, nil
	}
	e := kv.AsError(err)
	if e.Kind != kv.NotLeader || e.Leader == 0 || e.Leader == s.backend.Info().ID || wire.WasPassedOn(ctx) {
		return nil, e
	}
	address := s.address(ctx, e.Leader)
	if address == "" {
		return nil, e
	}
	c, err := s.peers.admin(address)
	if err != nil {
		return nil, kv.Errorf(kv.Unavailable, "node %d at %q: %v", e.Leader, address, err)
	}
	a, err = wire.CallAdmin(wire.PassOn(ctx), c, q)
	if err != nil {
		return nil, passedOnError(err, e.Leader)
	}
	return a, nil
}

// passedOnError is the error of a call that was passed on. A connection that broke may have
// taken the answer with it.
func passedOnError(err error, node kv.NodeID) *kv.Error {
	e := wire.FromStatus(err)
	if e.Message == certs.EncryptedOnly { // it is this node that is refused, not its caller
		return kv.Errorf(kv.Unavailable, "node %d takes encrypted connections only, and the node that was asked has no certificates: start it with --certs", node)
	}
	if e.Kind == kv.Unavailable && !wire.Answered(err) {
		return kv.Errorf(kv.Ambiguous, "node %d, which the question was passed on to, gave no answer: %s", node, e.Message)
	}
	return e
}

// addressBook is a backend that knows where other nodes are without a map: only nodes with a replica of the core have one.
type addressBook interface{ AddressOf(kv.NodeID) string }

// address is where a node is, as this node believes; "" if it does not know.
func (s *Server) address(ctx context.Context, n kv.NodeID) string {
	if book, ok := s.backend.(addressBook); ok {
		return book.AddressOf(n)
	}
	a, err := s.backend.Admin(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{Local: true}})
	if err != nil || a.Topology == nil {
		return ""
	}
	for _, info := range a.Topology.Nodes {
		if info.ID == n {
			return info.Address
		}
	}
	return ""
}

// AskAdmin asks the node at an address over a plain connection of its own. It is a host.AdminCall.
func AskAdmin(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	return AskAdminWith(nil)(ctx, address, q)
}

// AskAdminWith is AskAdmin over connections that a dialer encrypts.
func AskAdminWith(d *certs.Dialer) func(context.Context, string, *kv.AdminRequest) (*kv.AdminResponse, error) {
	return func(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, error) {
		conn, err := dialAdmin(address, d)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		a, err := wire.CallAdmin(ctx, kvpb.NewAdminClient(conn), q)
		if err != nil {
			return nil, wire.FromStatus(err)
		}
		return a, nil
	}
}

// dialAdmin makes a connection for admin calls, which soon notices that a node has gone, and that it is back.
func dialAdmin(address string, d *certs.Dialer) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(d.Credentials(address, nil)), grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, MaxDelay: time.Second},
			MinConnectTimeout: mux.ClientSilenceMax,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: router.SilenceMax}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MessageBytesMax))) // the status of a node with many partitions is long
}

// peers is the connections over which admin calls are passed on.
type peers struct {
	dialer *certs.Dialer
	mu     sync.Mutex
	conns  map[string]*grpc.ClientConn // by address
}

func newPeers(d *certs.Dialer) *peers { return &peers{dialer: d, conns: map[string]*grpc.ClientConn{}} }

func (p *peers) admin(address string) (kvpb.AdminClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.conns[address]; c != nil {
		return kvpb.NewAdminClient(c), nil
	}
	c, err := dialAdmin(address, p.dialer)
	if err != nil {
		return nil, err
	}
	p.conns[address] = c
	return kvpb.NewAdminClient(c), nil
}

func (p *peers) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		_ = c.Close() // it fails only if it is closed already
	}
	clear(p.conns)
}
