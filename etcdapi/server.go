package etcdapi

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
)

// Store is one revisioned keyspace.
type Store interface {
	Ask(ctx context.Context, q *kv.Revised) (*kv.Response, *kv.Error)
}

// ProgressEveryDefault is etcd's.
const ProgressEveryDefault = 10 * time.Minute

// Options say what a Server serves. The first five are required.
type Options struct {
	Store    Store
	Keyspace kv.KeyspaceID
	Cluster  uint64
	Member   kv.NodeID // this node
	URL      string    // where others find this Server
	// Nodes are all nodes with the addresses at which they find each other; nil: nobody can say.
	Nodes func() []kv.NodeInfo
	// MoveLeader lets another node lead the keyspace; nil: clients cannot ask for it.
	MoveLeader func(ctx context.Context, to kv.NodeID) *kv.Error
	// ProgressEvery is how often a watcher that wants it is told how far it is though nothing has changed; 0: ProgressEveryDefault.
	ProgressEvery time.Duration
	// Scratch is a folder for the files of snapshots while they are made. What a crash has left there is removed. "": the system's.
	Scratch string
	// Guard says what callers may do; nil: everything.
	Guard *access.Guard
	// Replica serves serializable reads, and other reads while there is no leader; nil: Store serves all.
	Replica Replica
	// Version returns the cluster version; nil: leases are checked by their owner alone.
	Version func() kv.Version
	// Storage reports sizes and defragments; nil: Status counts the live keys only.
	Storage Storage
	// Memory is the budget of the node; nil: nothing is charged.
	Memory *memory.Budget
}

// Server serves one keyspace.
type Server struct {
	options Options
	space   space
	newest  newest
	calls   *calls
	grpc    *grpc.Server
	http    *http.Server
	hub     *hub
	leader  *leaderMonitor
	cancel  context.CancelFunc
	group   sync.WaitGroup

	draining   context.Context // done once Drain or Close is called
	beginDrain context.CancelFunc

	mu    sync.Mutex
	ports []net.Listener
}

// New makes a Server. Close ends it.
func New(o Options) *Server { return newServer(o, lostAfter) }

func newServer(o Options, lostAfter time.Duration) *Server {
	o.Store = guardedStore{o.Store, o.Guard, o.Keyspace, o.Version}
	s := &Server{options: o, space: newSpace(o.Keyspace), calls: newCalls(), leader: newLeaderMonitor(lostAfter)}
	s.grpc = grpc.NewServer(append(grpcOptions(), grpc.InTapHandle(s.admit), grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.stream))...)
	if s.options.ProgressEvery == 0 {
		s.options.ProgressEvery = ProgressEveryDefault
	}
	s.newest.revision.Store(1) // that of an empty keyspace
	s.newest.term.Store(1)
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel, s.http, s.hub = cancel, s.newHTTP(), newHub(s, ctx)
	s.draining, s.beginDrain = context.WithCancel(ctx)
	services := admissionPort(o.Memory).Registrar(s.grpc)
	pb.RegisterKVServer(services, &kvService{server: s})
	pb.RegisterClusterServer(services, &clusterService{server: s})
	pb.RegisterMaintenanceServer(services, &maintenanceService{server: s, snapshots: newSnapshots(s)})
	pb.RegisterAuthServer(services, &authService{server: s})
	registerRecipes(services, s)
	pb.RegisterLeaseServer(services, &leaseService{server: s, renewals: renewals{server: s, stop: ctx}})
	pb.RegisterWatchServer(services, &watchService{server: s})
	s.calls.register(s.grpc)
	s.group.Go(func() { s.announce(ctx) })
	s.group.Go(func() { s.leader.run(ctx, &s.options) })
	return s
}

// Serve serves the clients that come to a port, until Close. What speaks HTTP there is served by Protocols.
func (s *Server) Serve(l net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ports = append(s.ports, l)
	if m, ok := l.(*mux.Listener); ok {
		l = m.Graceful() // Drain must not cut HTTP requests off
	}
	s.group.Go(func() { _ = s.grpc.Serve(l) }) // it ends when the port is closed
}

// Drain closes the ports to new connections, sends GOAWAY on the open ones, and waits until the
// calls in flight have finished or ctx ends. Watches, lease streams and waits for a lock end with
// an error that clients retry. Close must follow.
func (s *Server) Drain(ctx context.Context) {
	stopped := make(chan struct{})
	s.group.Go(func() {
		defer close(stopped)
		s.grpc.GracefulStop()
	})
	s.beginDrain()
	_ = s.http.Shutdown(ctx) // it fails only if ctx ends
	select {
	case <-stopped:
	case <-ctx.Done():
	}
}

// Close ends all calls and streams, and waits for them.
func (s *Server) Close() {
	s.cancel()
	s.grpc.Stop()
	_ = s.http.Close() // clients have to bear it
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.ports {
		_ = l.Close() // it may be closed already
	}
	s.group.Wait()
}

// newest is what this node knows to be the keyspace's newest revision and term, and up to where it is compacted. All only grow.
type newest struct{ revision, term, compacted atomic.Uint64 }

func (n *newest) note(a *kv.Response) {
	raise(&n.revision, uint64(a.Revised.Revision))
	raise(&n.term, uint64(a.Term))
	raise(&n.compacted, uint64(a.Revised.Compacted))
}

func raise(a *atomic.Uint64, to uint64) {
	for old := a.Load(); old < to && !a.CompareAndSwap(old, to); old = a.Load() {
	}
}

// ask puts a question to the store. Its error is a status for clients.
func (s *Server) ask(ctx context.Context, q *kv.Revised) (*kv.Response, error) {
	if q.Local {
		return s.observeResponse(s.replicaFirst(ctx, q))
	}
	return s.observeResponse(s.options.Store.Ask(ctx, q))
}

// noted takes note of a response's revision and term, or translates the error into a status.
func (s *Server) observeResponse(a *kv.Response, err *kv.Error) (*kv.Response, error) {
	if err != nil {
		return nil, status(err)
	}
	if a.Revised == nil {
		return nil, status(errIncompleteResponse)
	}
	s.newest.note(a)
	return a, nil
}

var errIncompleteResponse = kv.Errorf(kv.Internal, "an answer without its part for revisioned keyspaces")

// fill fills in the header of an answer.
func (s *Server) fill(h *pb.ResponseHeader, a *kv.Response) {
	h.ClusterId, h.MemberId = s.options.Cluster, uint64(s.options.Member)
	h.Revision = int64(a.Revised.Revision)
	h.RaftTerm = uint64(a.Term)
	if a.Term == 0 { // a follower may not tell
		h.RaftTerm = s.newest.term.Load()
	}
}

func (s *Server) header(a *kv.Response) *pb.ResponseHeader {
	h := &pb.ResponseHeader{}
	s.fill(h, a)
	return h
}
