package router

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/internal/transport/proof"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// These are the limits of one link: pending requests, queued bytes, and the time without any
// message from the node while requests are pending.
const (
	OpsInFlightMax = 16 << 10
	QueueBytesMax  = 2 * wire.MessageBytesMax
	SilenceMax     = 3 * time.Second
	// connectMax is how long a link waits for a connection before its queued requests are retried
	// elsewhere.
	connectMax = time.Second
)

// Backend is a node in this process, which the router calls directly. Package host implements it.
type Backend interface {
	// Submit passes a batch of requests to the node, so that one wake-up serves them all. It does
	// not wait for responses. When it returns, the caller owns the slice again, possibly reordered.
	// The backend owns each Submission until it calls Answer, and a Submission is never reused for
	// another request.
	Submit(batch []*kv.Submission)
	// Cancel notifies the node that the caller no longer waits for a submission. Answer is still
	// called exactly once, possibly before Cancel.
	Cancel(s *kv.Submission)
	// Admin handles an admin request to the core or to this node. The error is a *kv.Error, and
	// NotLeader names the node to retry at.
	Admin(ctx context.Context, req *kv.AdminRequest) (*kv.AdminResponse, error)
	// Info returns this node's entry in the node registry.
	Info() kv.NodeInfo
	// Observed returns the newest oracle timestamp that this node has observed.
	Observed() kv.Timestamp
	// ClusterID returns the ID of the node's cluster, which is 0 until it has joined one.
	ClusterID() uint64
	// Version returns the cluster version as the node knows it.
	Version() kv.Version
	// Route returns a function that connects to other nodes around broken links. direct opens the
	// connections that need no relay.
	Route(direct certs.Connect) certs.Connect
}

// Config specifies how to connect to a cluster.
type Config struct {
	Seeds []string // initial addresses; other nodes are discovered
	TLS   *tls.Config
	Certs *certs.Dialer // used instead of TLS if set
	Log   *slog.Logger  // nil means slog.Default
	Local Backend       // the node that the router runs in, or nil
	Token Token         // the client's credentials, or nil
	// Proof opens the keyspaces that etcd's authentication protects. It may be empty.
	Proof proof.Proof
	// Locality is the location of this process, in the format that nodes use: "region=x,zone=y".
	Locality string
	// OnRPC, if set, is called for every attempt of every request. It must not block.
	OnRPC func(ctx context.Context, info RPC)
	// Traced, if set, reports whether requests made with ctx should return a server-side timing
	// breakdown.
	Traced func(ctx context.Context) bool
	// OnTopology, if set, is called whenever a response changes the map.
	OnTopology func(change Change)
	// Cluster is the ID of the only cluster that the router uses. If it is 0, the seeds decide.
	Cluster uint64
	// Gate, if set, authorizes every request. A router that works for the clients of Local needs one.
	Gate Gate
	// WriteIDs gives an ID to each revisioned write, by which its outcome can be queried. It requires
	// Local. Only one router of a node may set it, because the IDs name the node as their writer.
	WriteIDs bool
	// Embedded is the node that the router's client owns, or nil.
	Embedded *Embedded
}

// RPC describes one attempt of a request.
type RPC struct {
	Method    string
	Node      string // the node's address
	Partition kv.PartitionID
	Start     time.Time
	Elapsed   time.Duration
	Bytes     int          // size of the response
	Timestamp kv.Timestamp // read or commit timestamp in the response, or 0
	Spent     kv.Spent     // server-side timing, if the request was traced and the node replied
	Others    []RPCPart    // for a commit, the other participants
	Err       error
}

// RPCPart describes one participant of a commit.
type RPCPart struct {
	kv.PartTiming        // only its Partition field is set if no timing was reported
	Node          string // address of the responding node, or else the presumed leader
	Bytes         int    // size of the keys and values sent to it
	Err           error  // its error if the commit failed; nil if it had acknowledged
}

// Change describes one change of the map.
type Change struct {
	Kind      string // "leader" or "map"
	Partition kv.PartitionID
	From, To  string // addresses; empty if unknown
}

// Router routes requests to one cluster. It is safe for concurrent use.
type Router struct {
	config  Config
	log     *slog.Logger
	calls   sync.Pool
	stop    context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // goroutines of links, refreshes and hold renewals
	holds   openHolds
	pin     pin
	routes  sync.Map // a *route for each address

	distances distances
	tokenKeys atomic.Pointer[[]kv.EtcdTokenKey] // see keepTokenKey; replaced under mu

	across   acrossSender
	changing changing
	undated  undated
	budgets  budgets
	writer   atomic.Bool // the session has a Writer, so revisioned writes get IDs

	mu         sync.Mutex
	session    *routing.Session
	near       nearReplicas
	observedAt time.Time
	dating     dating
	version    kv.Version // the newest cluster version that came with a map
	// lifetimesFrom came with a map too. upgradeAsked is when LifetimesFrom last requested one.
	lifetimesFrom kv.Timestamp
	upgradeAsked  time.Time
	oracle        oracleFinder
	links         map[linkKey]*link
	refresher     refresher
	reported      map[string]time.Time // by task: when ReportRetry last logged
	closed        bool
}

// source is a random source backed by the runtime's generator, which is safe for concurrent use.
type source struct{}

func (source) Uint64() uint64 { return rand.Uint64() }

// New returns a router that knows only its seed addresses. It connects on first use.
func New(c Config) *Router {
	if c.Certs == nil {
		c.Certs = certs.DialerOf(c.TLS)
	}
	r := &Router{config: c, log: c.Log, session: routing.New(source{}), links: map[linkKey]*link{}}
	r.refresher = refresher{router: r, inFlight: map[refreshKey]*refresh{}}
	r.reported = map[string]time.Time{}
	r.pin.router = r
	r.holds.router = r
	r.across.router = r
	r.oracle.router = r
	r.pin.cluster.Store(c.Cluster)
	if r.log == nil {
		r.log = slog.Default()
	}
	r.near = newNear(r)
	r.session.Nearest = r.near.nearest
	r.session.Quiet = r.quiet
	r.calls.New = func() any { return newClientCall() }
	r.stop, r.cancel = context.WithCancel(context.Background())
	r.endWithNode()
	return r
}

// Close fails all calls in flight and waits for the router's goroutines to exit.
func (r *Router) Close() error {
	r.holds.release()
	r.shutDown()
	r.running.Wait()
	return nil
}

// shutDown is like Close, but does not wait.
func (r *Router) shutDown() {
	r.mu.Lock()
	r.closed = true
	links := r.links
	r.links = map[linkKey]*link{}
	r.mu.Unlock()
	r.cancel()
	r.holds.close()
	for _, l := range links {
		l.close()
	}
}

// Observed returns the newest timestamp received from any node, and when it arrived.
func (r *Router) Observed() (kv.Timestamp, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	observed := r.observed()
	return observed, r.observedAt
}

// observed returns the newest timestamp. A node sends no heartbeats to a router in its own process, so
// that router looks the timestamp up. r.mu must be held.
func (r *Router) observed() kv.Timestamp {
	if local := r.config.Local; local != nil {
		r.note(local.Observed())
	}
	return r.session.Observed()
}

func (r *Router) observe(t kv.Timestamp) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.note(t)
}

// note records an observed timestamp. r.mu must be held.
func (r *Router) note(t kv.Timestamp) {
	if t > r.session.Observed() {
		r.session.Observe(t)
		r.observedAt = time.Now()
	}
}

// address returns the address of a node, or "" if it is unknown.
func (r *Router) address(n kv.NodeID) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	info, _ := r.session.Map.Node(n)
	return info.Address
}

// leaderAddress returns the address of a partition's presumed leader, or "" if it is unknown.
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

// linkKey identifies one of the links to a node. Large responses and large requests have separate
// connections, so that they do not delay small requests.
type linkKey struct {
	address string
	lane    lane
}

// link returns the link for a key, creating it if needed. It fails once the router is closed.
func (r *Router) link(to linkKey) (*link, *kv.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil, r.whyClosed()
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

// whyClosed returns the error for a call that ends because the router has.
func (r *Router) whyClosed() *kv.Error { return cmp.Or(r.Replaced(), errClosed()) }

func (r *Router) newLink(address string) (*link, error) {
	l := &link{
		router:  r,
		address: address,
		route:   r.routeTo(address),
		pending: map[uint64]*ClientCall{},
		probing: map[kv.PartitionID]bool{},
	}
	dialer := r.pin.dialer(address, l.mismatch.Store)
	options := wire.ClientOptions()
	connect := l.connectGRPC
	if r.config.Local != nil {
		connect = r.direct(certs.TCP)
	}
	options = append(options, grpc.WithContextDialer(connect))
	conn, err := dialer.NewClient(address, append(options,
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay:  50 * time.Millisecond,
				Multiplier: 1.6,
				Jitter:     0.5,
				MaxDelay:   time.Second,
			},
			MinConnectTimeout: handshakeTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: SilenceMax}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MessageBytesMax),
			grpc.MaxCallSendMsgSize(wire.MessageBytesMax)),
		grpc.WithInitialWindowSize(streamWindowBytes), grpc.WithInitialConnWindowSize(connWindowBytes),
	)...)
	if err != nil {
		return nil, err
	}
	l.conn = conn
	l.kv = kvpb.NewKVClient(conn)
	l.admin = kvpb.NewAdminClient(conn)
	l.work.L = &l.mu
	return l, nil
}

// The flow-control windows are fixed, so that a burst does not wait for bandwidth probing and an
// unread stream uses a bounded amount of memory.
const (
	streamWindowBytes = 4 << 20
	connWindowBytes   = 16 << 20
)

// NewID returns a random transaction ID for a commit attempt.
func (r *Router) NewID() kv.TxID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.session.NewID()
}
