package api

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Store executes requests on one revisioned keyspace.
type Store interface {
	Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error)
}

// ProgressEveryDefault is the default interval between watch progress notifications, as in etcd.
const ProgressEveryDefault = 10 * time.Minute

// Options configure a Server. Store, Keyspace, Cluster, Member and URL are required.
type Options struct {
	Store    Store
	Keyspace kv.KeyspaceID
	Floor    kv.Revision // see kv.Keyspace.RevisionFloor
	Cluster  uint64
	Member   kv.NodeID // the ID of this node
	URL      string    // the client URL advertised in the member list
	// Nodes returns all nodes with their peer addresses. If it is nil, members are listed without
	// peer URLs.
	Nodes func() []kv.NodeInfo
	// MoveLeader transfers the keyspace's leadership to another node. If it is nil, the MoveLeader
	// call is rejected.
	MoveLeader func(ctx context.Context, to kv.NodeID) *kv.Error
	// KeepLeader, if set, is called once MoveLeader has taken effect. It asks the cluster to leave the
	// leadership on that node, as etcd does.
	KeepLeader func(ctx context.Context, on kv.NodeID) *kv.Error
	// ProgressEvery is the interval between progress notifications to idle watchers that requested
	// them. Zero selects ProgressEveryDefault.
	ProgressEvery time.Duration
	// Scratch is the directory for temporary snapshot files. New removes any such files that a
	// crash left there. If it is empty, the system's temporary directory is used.
	Scratch string
	// Guard authorizes callers. If it is nil, everything is allowed.
	Guard *access.Guard
	// Meter counts, limits and audits callers. It may be nil.
	Meter *usage.Meter
	// Replica serves serializable reads, and some other reads while there is no leader. If it is
	// nil, all reads go to Store.
	Replica Replica
	// ReportRetry, if set, logs the persistent errors of background tasks.
	ReportRetry func(task string, err *kv.Error)
	// Farthest, if set, returns the time to add to a timeout for each round trip to another node.
	Farthest func() time.Duration
	// Storage reports sizes and defragments. If it is nil, Status counts only the live keys.
	Storage Storage
	// Memory is the node's memory budget. If it is nil, memory is not accounted for.
	Memory *memory.Budget
	// Pacing is the node's controller, which throttles bursts. It may be nil.
	Pacing *pace.Controller
	// Shedder refuses calls while the node is overloaded. It may be nil.
	Shedder admission.Shedder
	// Metrics gathers the node's metrics, some of which are exported under etcd's names. It may be
	// nil.
	Metrics prometheus.Gatherer

	// ChangeAuth applies a change to the keyspace's etcd users and roles. It returns once Guard
	// enforces the change. If it is nil, such changes are rejected.
	ChangeAuth func(context.Context, *kv.EtcdAuthChange) *kv.Error
	// StoredPolicy authorizes reads of Replica until Guard has a policy. It may be nil.
	StoredPolicy *kv.Policy
	// Anonymous lets every caller do everything in the keyspace until etcd's authentication is
	// enabled. The cluster's users do not apply, and a certificate names an etcd user.
	Anonymous bool
	// RootManages lets etcd's root, or an anonymous caller while authentication is disabled, call
	// the methods that affect the whole cluster, such as those that change its members.
	RootManages bool
	// TokenTTL is the lifetime of an unused token. Zero selects TokenTTLDefault.
	TokenTTL time.Duration
	// JWT, if set, issues and verifies the tokens instead.
	JWT *JWT
	// PasswordCost is the bcrypt cost of new passwords, at most PasswordCostMax. Zero selects 10.
	PasswordCost int

	// NoGateway turns the JSON gateway off.
	NoGateway bool
	// Origins lists the web origins, such as https://example.com, whose pages may call the JSON
	// gateway. The entry "*" allows all. By default, no page may.
	Origins []string
	// Hosts lists the names by which plaintext clients may address the JSON gateway, in addition
	// to IP addresses and localhost. If it is empty or contains "*", all names are accepted.
	Hosts []string
	// TxnOpsMax limits the comparisons or the operations of one branch of a transaction, and
	// RequestBytesMax the size of a write. Zero selects etcd's defaults, 128 and 1.5 MiB. Values
	// above kv.CommitKeysMax and kv.CommitBytesMax are lowered to those.
	TxnOpsMax, RequestBytesMax int
	// The server pings a gRPC connection that was silent for KeepaliveInterval, and closes it if
	// there is no response within KeepaliveTimeout. It also closes the connection of a client that
	// pings more often than every KeepaliveMinTime. Zero selects etcd's defaults: 2 h, 20 s and 5 s.
	// kvd sets no limit on unacknowledged data on this port, so a paused client keeps its watches.
	KeepaliveInterval, KeepaliveTimeout, KeepaliveMinTime time.Duration
	// AlarmsFailHealth makes /health fail during an alarm, as in etcd, unless the request excludes
	// that alarm.
	AlarmsFailHealth bool
	// DisarmAlarms makes the list of alarms behave as in etcd: NOSPACE stays listed for a while
	// after there is space again, and a disarm removes it until the next rejected write.
	DisarmAlarms bool

	// Membership serves the member API. If it is nil, members can only be listed.
	Membership Membership
	// Name is this member's name. If it is set, the member list shows PeerURLs, which are then
	// required, and ClientURLs. Otherwise it shows "node" with the ID, the node's address, and URL.
	Name                 string
	ClientURLs, PeerURLs []string
	// KeepPeerURLs registers PeerURLs only if the member list has none for this node.
	KeepPeerURLs bool
	// StrictReconfig refuses the member changes that etcd's --strict-reconfig-check refuses. A
	// removal that would break a quorum is always refused.
	StrictReconfig bool
	// LearnersMax limits the number of learners. Zero selects 1, as in etcd.
	LearnersMax int
	// Joined returns a channel that is closed once this node has received its replicas. Until then the
	// server is not healthy. If Joined is nil, the node has them.
	Joined func() <-chan struct{}
	// JoinedBefore reports whether this node has had its replicas at some time. It may be nil.
	JoinedBefore func() bool
	// Indexes returns the commit index and the applied index of this node's replica, or the error
	// WrongPartition if there is none. The server is not healthy while that replica is behind. If
	// Indexes is nil, health checks only read, and Status reports the leader's indexes.
	Indexes func(context.Context) (commit, applied kv.LogIndex, err *kv.Error)
	// Rejoined is closed once all replicas of this node have caught up after its start. Until then
	// the server is not healthy. It may be nil, and needs Indexes otherwise.
	Rejoined <-chan struct{}
}

func (o *Options) setDefaults() {
	o.ProgressEvery = cmp.Or(o.ProgressEvery, ProgressEveryDefault)
	o.TxnOpsMax = min(cmp.Or(o.TxnOpsMax, txnOpsMaxDefault), kv.CommitKeysMax)
	o.RequestBytesMax = min(cmp.Or(o.RequestBytesMax, requestBytesMaxDefault), kv.CommitBytesMax)
	o.KeepaliveInterval = cmp.Or(o.KeepaliveInterval, 2*time.Hour)
	o.KeepaliveTimeout = cmp.Or(o.KeepaliveTimeout, mux.ClientSilenceMax)
	o.KeepaliveMinTime = cmp.Or(o.KeepaliveMinTime, 5*time.Second)
}

// Server serves etcd's API for one keyspace.
type Server struct {
	options Options
	space   space
	newest  newest
	alarm   alarmLatch
	calls   *calls
	grpc    *grpc.Server
	http    *mux.HTTPServer
	health  *health.Server
	hub     *hub
	leader  *leaderMonitor
	roster  roster
	cancel  context.CancelFunc
	group   sync.WaitGroup

	authority *authority
	arrivals  *admission.Tap

	draining   context.Context // done once Drain or Close is called
	beginDrain context.CancelFunc
	dropped    atomic.Bool // set by DrainDropped

	mu    sync.Mutex
	ports []net.Listener
}

// New returns a Server and starts its background tasks. The caller must call Close.
func New(o Options) *Server { return newServer(o, lostAfter) }

func newServer(o Options, lostAfter time.Duration) *Server {
	o.setDefaults()
	o.Store = guardedStore{o.Store, o.Guard, o.Keyspace, false}
	s := &Server{options: o, space: newSpace(o.Keyspace), calls: newCalls(), leader: newLeaderMonitor(lostAfter)}
	s.authority = newAuthority(&s.options)
	s.grpc = grpc.NewServer(append(s.options.grpcOptions(), grpc.InTapHandle(s.tap),
		grpc.UnaryInterceptor(s.unaryEncoded), grpc.StreamInterceptor(s.stream))...)
	s.newest.revision.Store(1) // the revision of an empty keyspace
	s.newest.term.Store(1)
	ctx, cancel := context.WithCancel(context.Background())
	gateway := newGateway(s)
	s.cancel = cancel
	s.http = s.newHTTP(ctx, gateway)
	s.hub = newHub(s, ctx)
	s.arrivals = admission.NewTap(o.Memory, o.Pacing, waitingMethods, s.hub.memory.rejecting)
	s.draining, s.beginDrain = context.WithCancel(ctx)
	services := gateway.registrar(gateway.port.Registrar(s.grpc))
	pb.RegisterKVServer(services, &kvService{server: s})
	pb.RegisterClusterServer(services, &clusterService{server: s})
	pb.RegisterMaintenanceServer(services, &maintenanceService{server: s, snapshots: newSnapshots(s)})
	pb.RegisterAuthServer(services, &authService{server: s, passwords: processPasswords})
	registerRecipes(services, s)
	pb.RegisterLeaseServer(services, &leaseService{server: s, renewals: renewals{server: s, stop: ctx}})
	pb.RegisterWatchServer(services, &watchService{server: s})
	s.health = health.NewServer()
	s.delayServing(ctx)
	healthpb.RegisterHealthServer(services, s.health)
	s.calls.register(s.grpc)
	s.roster.since = time.Now()
	s.roster.announced = make(chan struct{})
	s.group.Go(func() {
		defer close(s.roster.announced)
		s.announce(ctx)
	})
	s.group.Go(func() { s.leader.run(ctx, &s.options) })
	return s
}

// Serve starts serving gRPC clients on l in the background, until Close is called. HTTP requests on
// the same port are handled by Protocols.
func (s *Server) Serve(l net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ports = append(s.ports, l)
	if m, ok := l.(*mux.Listener); ok {
		l = m.Graceful() // so that Drain does not abort HTTP requests
	}
	s.group.Go(func() { _ = s.grpc.Serve(admission.Throttled(l, s.options.Pacing)) }) // returns when l is closed
}

// Drain stops accepting connections, sends GOAWAY on the open ones, and waits until the calls in
// flight have finished or ctx is done. Watches, keep-alive streams and waits for a lock fail with
// an error that clients retry. The caller must still call Close.
func (s *Server) Drain(ctx context.Context) {
	s.health.Shutdown()
	stopped := make(chan struct{})
	s.group.Go(func() {
		defer close(stopped)
		s.grpc.GracefulStop()
	})
	s.beginDrain()
	_ = s.http.Shutdown(ctx) // fails only if ctx is done
	select {
	case <-stopped:
	case <-ctx.Done():
	}
}

// DrainDropped is Drain for a keyspace that was dropped. Streams and waits fail with an error that
// clients do not retry. A client would otherwise resume its watches on the next keyspace of that name,
// whose revisions are unrelated.
func (s *Server) DrainDropped(ctx context.Context) {
	s.dropped.Store(true)
	s.Drain(ctx)
}

// Close terminates all calls and streams, and waits for their handlers to return.
func (s *Server) Close() {
	s.cancel()
	s.grpc.Stop()
	_ = s.http.Close() // aborts HTTP requests in flight
	for _, l := range s.listeners() {
		_ = l.Close() // may already be closed
	}
	s.group.Wait()
}

func (s *Server) listeners() []net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ports
}

// newest holds the highest revision, term and compacted revision of the keyspace that this node has
// seen. The values never decrease.
type newest struct{ revision, term, compacted atomic.Uint64 }

func (n *newest) note(a *kv.Response) {
	raise(&n.revision, uint64(a.Revisioned.Revision))
	raise(&n.term, uint64(a.Term))
	raise(&n.compacted, uint64(a.Revisioned.Compacted))
}

func raise(a *atomic.Uint64, to uint64) {
	for old := a.Load(); old < to; old = a.Load() {
		raised := a.CompareAndSwap(old, to)
		if raised {
			return
		}
	}
}

// ask sends a request to the store, or to the local replica if q.Local is set. It returns errors as
// gRPC statuses.
func (s *Server) ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, error) {
	if q.Local {
		return s.observeResponse(s.readSerializable(ctx, q))
	}
	a, err := s.options.Store.Ask(ctx, q)
	s.calls.countProposal(q, err)
	return s.observeResponse(a, err)
}

// observeResponse records the revision and term of a response in s.newest, or converts the error to
// a gRPC status.
func (s *Server) observeResponse(a *kv.Response, err *kv.Error) (*kv.Response, error) {
	if err != nil {
		if err.Kind == kv.DiskFull {
			s.alarm.rejected(time.Now())
		}
		return nil, status(err)
	}
	if a.Revisioned == nil {
		return nil, status(errIncompleteResponse)
	}
	s.newest.note(a)
	return a, nil
}

var errIncompleteResponse = kv.Errorf(kv.Internal, "the response from the revisioned keyspace is incomplete")

// fill sets a response header from the store's response.
func (s *Server) fill(h *pb.ResponseHeader, a *kv.Response) {
	h.ClusterId = s.options.Cluster
	h.MemberId = uint64(s.options.Member)
	h.Revision = int64(a.Revisioned.Revision)
	h.RaftTerm = uint64(a.Term)
	if a.Term == 0 { // a follower's response may have no term
		h.RaftTerm = s.newest.term.Load()
	}
	if invariant.Expensive {
		invariant.Check(h.Revision > 0 && h.RaftTerm > 0,
			"a response header has revision %d and term %d", h.Revision, h.RaftTerm)
	}
}

func (s *Server) header(a *kv.Response) *pb.ResponseHeader {
	h := &pb.ResponseHeader{}
	s.fill(h, a)
	return h
}
