package router

import (
	"context"
	"crypto/tls"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/proto/wire"
)

// Limits of one link.
const (
	OpsInFlightMax = 16 << 10
	QueueBytesMax  = 2 * wire.MessageBytesMax
	SilenceMax     = 3 * time.Second
	// connectMax is how long a link waits for a connection before what is queued goes elsewhere.
	connectMax = time.Second
)

// Backend is a node in this process, which is reached without a connection: package host implements it.
type Backend interface {
	// Submit hands over requests, all at once, so that one wake-up serves them all. It blocks for no answer. The
	// slice is the caller's again when Submit returns, in any order; the Submissions are the backend's
	// until their Answer, and are not used for another request.
	Submit(batch []*kv.Submission)
	// Cancel tells that nobody waits for a submission any more. Answer is called all the same, exactly once, and
	// may already have been.
	Cancel(s *kv.Submission)
	// Admin answers a question to the core or to this node. Its error is a *kv.Error; NotLeader names the
	// node to ask.
	Admin(ctx context.Context, req *kv.AdminRequest) (*kv.AdminResponse, error)
	// Info is this node's entry of the registry.
	Info() kv.NodeInfo
	// Observed is the newest timestamp of the oracle that this node has observed.
	Observed() kv.Timestamp
}

// Config is how to reach a cluster.
type Config struct {
	Seeds []string // addresses to begin with; others are learned
	TLS   *tls.Config
	Certs *certs.Dialer // in place of TLS
	Log   *slog.Logger  // nil: slog.Default
	Local Backend       // the node that the router lives in; nil: none
	// FirstBatch, if set, opens every encrypted pipe, and PerCall goes with every call of gRPC: they say who calls.
	FirstBatch []byte
	PerCall    credentials.PerRPCCredentials
	// Locality is where this process is, as nodes have it: "region=x,zone=y".
	Locality string
	// FarFrom is the round trip to a node from which on more messages are sent in order to wait for fewer; 0: 500 us.
	FarFrom time.Duration
	// OnRPC, if set, hears of every copy of every request; it must not block.
	OnRPC func(ctx context.Context, info RPC)
	// Traced, if set, says for which contexts answers are to tell where their time went.
	Traced func(ctx context.Context) bool
	// OnTopology, if set, hears of every change of the map that answers brought about.
	OnTopology func(change Change)
}

// RPC is one copy of one request.
type RPC struct {
	Method    string
	Node      string // address
	Partition kv.PartitionID
	Start     time.Time
	Elapsed   time.Duration
	Bytes     int          // of the answer
	Timestamp kv.Timestamp // in the answer: at which was read or committed; 0: none
	Spent     kv.Spent     // where the node says that the time went, if the request was traced and answered or refused there
	Others    []RPCPart    // of a commit: what the partition's leader had others prepare
	Err       error
}

// RPCPart is one participant of a commit.
type RPCPart struct {
	kv.PartTiming        // only the partition if the commit was not traced, or nobody has told
	Node          string // address of who answered, or else of who is believed to lead it
	Bytes         int    // of the keys and values that it was sent
	Err           error  // of a commit that failed: what the participant has to do with it; nil: it had acknowledged
}

// Change is one change of the map.
type Change struct {
	Kind      string // "leader" or "map"
	Partition kv.PartitionID
	From, To  string // addresses; "" = not known
}

// Router is the way into one cluster. All methods may be called from any goroutine.
type Router struct {
	config  Config
	log     *slog.Logger
	calls   sync.Pool
	stop    context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // links, refreshes and renewals of holds
	holds   openHolds

	changing changing
	undated  undated
	writer   atomic.Bool // the session has its Writer

	mu                sync.Mutex
	session           *session.Session
	near              nearReplicas
	observedAt        time.Time
	newestPausedUntil time.Time // from when on newest versions are asked for again; zero: nobody has refused that
	oraclePause       oraclePause
	links             map[linkKey]*link
	refreshes         map[string]*refresh
	reported          map[string]time.Time // by task: when ReportRetry last logged
	closed            bool
}

// source draws from the runtime's generator, which every goroutine may use.
type source struct{}

func (source) Uint64() uint64 { return rand.Uint64() }

// New is a router that knows its seeds only. It connects when it is first used.
func New(c Config) *Router {
	if c.Certs == nil {
		c.Certs = certs.DialerOf(c.TLS)
	}
	r := &Router{config: c, log: c.Log, session: session.New(source{}), links: map[linkKey]*link{}, refreshes: map[string]*refresh{}}
	r.reported = map[string]time.Time{}
	if r.log == nil {
		r.log = slog.Default()
	}
	r.near, r.session.Nearest, r.session.Quiet = newNear(c.Locality), r.nearest, r.quiet
	r.calls.New = func() any { return newClientCall() }
	r.stop, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close ends all calls under way and waits for all goroutines.
func (r *Router) Close() error {
	r.mu.Lock()
	r.closed = true
	links := r.links
	r.links = map[linkKey]*link{}
	r.mu.Unlock()
	r.cancel()
	r.closeHolds()
	for _, l := range links {
		l.close()
	}
	r.running.Wait()
	return nil
}

// Observed is the newest timestamp that came from any node, and when it came.
func (r *Router) Observed() (kv.Timestamp, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.Observed(), r.observedAt
}

func (r *Router) observe(t kv.Timestamp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.note(t)
}

// note is hear under mu.
func (r *Router) note(t kv.Timestamp) {
	if t > r.session.Observed() {
		r.session.Observe(t)
		r.observedAt = time.Now()
	}
}

// address is where a node is; "" if that is not known.
func (r *Router) address(n kv.NodeID) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	info, _ := r.session.Map.Node(n)
	return info.Address
}

// leaderAddress is where a partition's leader is believed to be; empty: nobody knows.
func (r *Router) leaderAddress(p kv.PartitionID) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	location, ok := r.session.Map.Partition(p)
	if !ok {
		return ""
	}
	info, _ := r.session.Map.Node(location.Leader)
	return info.Address
}

// linkKey is one of the two ways to a node. Scans have a connection of their own: a page of a
// megabyte holds up nobody who waits for a small answer.
type linkKey struct {
	address string
	lane    lane
}

// link is the link of a lane, made if there is none. nil once the router is closed.
func (r *Router) link(to linkKey) (*link, *kv.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, errClosed()
	}
	if l := r.links[to]; l != nil {
		return l, nil
	}
	l, err := r.newLink(to.address)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "address %q: %v", to.address, err)
	}
	r.links[to] = l
	r.running.Go(l.run)
	return l, nil
}

func errClosed() *kv.Error { return kv.Errorf(kv.Closed, "the client is closed") }

func (r *Router) newLink(address string) (*link, error) {
	l := &link{router: r, address: address, pending: map[uint64]*ClientCall{}, probing: map[kv.PartitionID]bool{}}
	options := wire.ClientOptions()
	if r.config.PerCall != nil {
		options = append(options, grpc.WithPerRPCCredentials(r.config.PerCall))
	}
	conn, err := grpc.NewClient("passthrough:///"+address, append(options,
		grpc.WithTransportCredentials(r.config.Certs.Credentials(address, l.mismatch.Store)),
		grpc.WithNoProxy(), // nodes are not behind a proxy for the web
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.5, MaxDelay: time.Second},
			MinConnectTimeout: dialTimeoutMax,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: SilenceMax}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MessageBytesMax), grpc.MaxCallSendMsgSize(wire.MessageBytesMax)),
		grpc.WithInitialWindowSize(streamWindowBytes), grpc.WithInitialConnWindowSize(connWindowBytes),
	)...)
	if err != nil {
		return nil, err
	}
	l.conn, l.kv, l.admin = conn, kvpb.NewKVClient(conn), kvpb.NewAdminClient(conn)
	l.work.L = &l.mu
	return l, nil
}

// Windows of flow control: fixed, so that a burst needs no probing, and a stream that is
// not read costs no more than this.
const (
	streamWindowBytes = 4 << 20
	connWindowBytes   = 16 << 20
)

// NewID draws the name of an attempt.
func (r *Router) NewID() kv.TxID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.NewID()
}
