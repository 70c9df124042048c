package server

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/identity"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// localBackend adapts the backend for the server's own router. It enforces the request limits and
// forwards admin requests to the leader.
type localBackend struct {
	router.Backend
	server *Server
}

// Submit passes the requests that are within the limits to the backend, and fails the others.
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

// Admin sends q to the responsible leader.
func (l localBackend) Admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	return l.server.admin(ctx, q)
}

// admin sends q to the backend. If the backend is not the responsible leader, admin forwards q to
// that leader, unless q has already been forwarded.
func (s *Server) admin(ctx context.Context, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	if q.NodeStatus != nil && q.NodeStatus.Lifetime != nil {
		marked := s.backend.OldestVersion() >= kv.VersionSafeDefaults
		life, err := lookup.Find(ctx, s.router, q.NodeStatus.Lifetime, marked)
		if err != nil {
			return nil, err
		}
		return &kv.AdminResponse{Lifetime: life}, nil
	}
	a, err := s.backend.Admin(ctx, q)
	if err == nil {
		return a, nil
	}
	e := kv.AsError(err)
	if e.Kind != kv.NotLeader || e.Leader == 0 || e.Leader == s.backend.Info().ID || wire.WasPassedOn(ctx) {
		return nil, e
	}
	if s.backend.CutOff(e.Leader) {
		return nil, e // the call would use up the caller's deadline, although the caller may reach the leader
	}
	address := s.backend.AddressOf(e.Leader)
	if address == "" {
		return nil, e
	}
	c, err := s.peers.admin(s.backend, address)
	if err != nil {
		return nil, kv.Errorf(kv.Unavailable, "node %d at %q: %v", e.Leader, address, err)
	}
	a, err = wire.CallAdmin(wire.PassOn(ctx), c, q)
	if err != nil {
		return nil, passedOnError(err, e.Leader)
	}
	return a, nil
}

// passedOnError converts the error of a forwarded call. If the connection broke, the response may
// have been lost, so the result is Ambiguous.
func passedOnError(err error, node kv.NodeID) *kv.Error {
	e := wire.FromStatus(err)
	if e.Message == certs.EncryptedOnly { // this node was rejected, not its caller
		return kv.Errorf(kv.Unavailable, "node %d takes encrypted connections only, but the node that forwarded the request has no certificates: start it with --certs", node)
	}
	if e.Kind == kv.Unavailable && !wire.Answered(err) {
		return kv.Errorf(kv.Ambiguous, "the request was forwarded to node %d, which did not respond: %s", node, e.Quote())
	}
	return e
}

// AdminDialer connects to nodes for single admin calls. The zero value uses unencrypted TCP.
type AdminDialer struct {
	Certs   *certs.Dialer // encrypts the connections, if set
	Connect certs.Connect // opens the connections; nil means certs.TCP
}

// Ask sends q to the node at address over a new connection. It is a host.AdminCall.
func (d AdminDialer) Ask(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, error) {
	if d.Connect == nil {
		d.Connect = certs.TCP
	}
	transport := grpc.WithTransportCredentials(d.Certs.Through(d.Connect).Credentials(address, nil))
	conn, err := grpc.NewClient("passthrough:///"+address, append(adminOptions(d.Connect), transport)...)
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

// adminOptions configures a connection for admin calls, so that it quickly detects when a node fails and
// when it returns.
func adminOptions(connect certs.Connect) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(connect),
		grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, MaxDelay: time.Second},
			MinConnectTimeout: mux.ClientSilenceMax,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: router.SilenceMax}),
		// The status of a node with many partitions is large.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MessageBytesMax)),
	}
}

// peers caches the connections over which admin calls are forwarded.
type peers struct {
	dialer *certs.Dialer
	mu     sync.Mutex
	conns  map[string]*grpc.ClientConn // keyed by address
}

func newPeers(d *certs.Dialer) *peers { return &peers{dialer: d, conns: map[string]*grpc.ClientConn{}} }

func (p *peers) admin(from Backend, address string) (kvpb.AdminClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c := p.conns[address]; c != nil {
		return kvpb.NewAdminClient(c), nil
	}
	dialer := identity.Within(from, proofOf(from), p.dialer.Credentials(address, nil))
	c, err := dialer.NewClient(address, adminOptions(from.Route(certs.TCP))...)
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
		_ = c.Close() // fails only if already closed
	}
	clear(p.conns)
}
