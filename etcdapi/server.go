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
	"github.com/kvd-db/kvd/kv"
)

// Store is one revisioned keyspace.
type Store interface {
	Ask(ctx context.Context, q *kv.Revised) (*kv.Response, *kv.Error)
}

// ProgressEveryDefault is etcd's.
const ProgressEveryDefault = 10 * time.Minute

// Options say what a Server serves. All but the last five are required.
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
	cancel  context.CancelFunc
	group   sync.WaitGroup
}

// New makes a Server. Close ends it.
func New(o Options) *Server {
	o.Store = guardedStore{o.Store, o.Guard, o.Keyspace}
	s := &Server{options: o, space: newSpace(o.Keyspace), calls: newCalls()}
	s.grpc = grpc.NewServer(append(grpcOptions(), grpc.InTapHandle(s.admit), grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.calls.stream))...)
	if s.options.ProgressEvery == 0 {
		s.options.ProgressEvery = ProgressEveryDefault
	}
	s.newest.revision.Store(1) // that of an empty keyspace
	s.newest.term.Store(1)
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel, s.http, s.hub = cancel, s.newHTTP(), newHub(s, ctx)
	pb.RegisterKVServer(s.grpc, &kvService{server: s})
	pb.RegisterClusterServer(s.grpc, &clusterService{server: s})
	pb.RegisterMaintenanceServer(s.grpc, &maintenanceService{server: s, snapshots: newSnapshots(s)})
	pb.RegisterAuthServer(s.grpc, &authService{server: s})
	registerRecipes(s.grpc, s)
	pb.RegisterLeaseServer(s.grpc, &leaseService{
		server: s, renewals: renewals{server: s, stop: ctx}, leader: leaderCheck{server: s, stop: ctx, streams: map[*leaseStream]struct{}{}},
	})
	pb.RegisterWatchServer(s.grpc, &watchService{server: s})
	s.calls.know(s.grpc)
	s.group.Go(func() { s.announce(ctx) })
	return s
}

// unary stands around every call that has one answer.
func (s *Server) unary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	answer, err := s.calls.unary(ctx, request, info, handle)
	return inPieces(answer), err
}

// Serve serves the clients that come to a port, until Close. What speaks HTTP there is served by Protocols.
func (s *Server) Serve(l net.Listener) {
	s.group.Go(func() { _ = s.grpc.Serve(l) }) // it ends when the port is closed
}

// Close ends all calls and streams, and waits for them.
func (s *Server) Close() {
	s.cancel()
	s.grpc.Stop()
	_ = s.http.Close() // clients have to bear it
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
	a, err := s.options.Store.Ask(ctx, q)
	if err != nil {
		return nil, status(err)
	}
	if a.Revised == nil {
		return nil, status(errNoPart)
	}
	s.newest.note(a)
	return a, nil
}

var errNoPart = kv.Errorf(kv.Internal, "an answer without its part for revisioned keyspaces")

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
