package host

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/access"
	"github.com/kvd-db/kvd/certs"
	"github.com/kvd-db/kvd/host/internal/datadir"
	"github.com/kvd-db/kvd/host/internal/link"
	"github.com/kvd-db/kvd/host/mux"
	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/node"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// Host is one node in the real world: Open, Start, then Drain, FinishCalls and Close.
type Host struct {
	options   Options
	dir       *datadir.Dir
	address   string // under which others reach this node
	bootstrap *bootstrapper
	addresses addresses
	readiness readiness
	net       network
	metrics   *metrics
	memory    *memory.Budget
	guard     *access.Guard
	lastKnown lastKnown
	checks    checks

	policy atomic.Pointer[kv.Policy]
	quotas atomic.Pointer[quotas] // nil: no keyspace has one

	running  atomic.Pointer[running] // nil until the node is made, and after Close
	draining atomic.Bool
	failed   chan struct{} // closed at the first failure that ends the node
	failure  error
	once     sync.Once
	group    sync.WaitGroup
	stop     context.CancelFunc // of what runs beside the node
}

// network is what the host listens on.
type network struct {
	listener net.Listener
	mux      *mux.Listener // over the listener
	admin    net.Listener
	server   *grpc.Server
	http     *http.Server
	console  http.Handler       // nil: there is none
	acceptor *certs.Acceptor    // nil: no TLS
	stopTLS  context.CancelFunc // nil until startTLS has begun to watch the certificates
	refusals refusalLog
}

// Open checks the options, takes the data directory and the addresses. Nothing runs yet.
func Open(o Options) (*Host, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.setDefaults()
	h := &Host{options: o, failed: make(chan struct{}), metrics: newMetrics(), addresses: addresses{book: link.NewAddressBook()}, stop: func() {}}
	if n := o.Limits.MemoryBytes; n > 0 {
		h.memory = memory.New(n)
	}
	h.guard = access.NewGuard(o.Network.acceptsPlaintext())
	h.metrics.requests.slow.open(o.Timing.SlowRequest, o.Log)
	dir, err := datadir.Open(datadir.Options{Path: o.Data, Support: o.Timing.Support})
	if err != nil {
		return nil, err
	}
	if err := refuseRecovering(dir); err != nil {
		dir.Close()
		return nil, err
	}
	h.dir = dir
	if err := h.listen(); err != nil {
		dir.Close()
		return nil, err
	}
	h.bootstrap = &bootstrapper{dir: dir, join: o.joinList(h.address), address: h.address, locality: o.Locality, dial: o.Network.dialBootstrap, admin: o.Admin, addresses: h.addresses.book, log: o.Log}
	return h, nil
}

func (h *Host) listen() error {
	var err error
	if h.net.listener, err = net.Listen("tcp", h.options.Listen); err != nil {
		return kv.Errorf(kv.Unavailable, "cannot listen on %s: %v: stop what uses it, or give another --listen", h.options.Listen, err)
	}
	if a := h.options.Network.AdminListen; a != "" {
		if h.net.admin, err = net.Listen("tcp", a); err != nil {
			_ = h.net.listener.Close()
			return kv.Errorf(kv.Unavailable, "cannot listen on %s: %v: stop what uses it, or give another --admin-listen", a, err)
		}
	}
	h.address = h.options.Network.Advertise
	if h.address == "" {
		h.address = reachable(h.net.listener.Addr().String(), h.options.Listen)
	}
	return nil
}

// reachable is the address that others can use: the one given, with the port that was
// found for 0, and with this machine's name in place of "any interface".
func reachable(actual, given string) string {
	_, port, err := net.SplitHostPort(actual)
	if err != nil {
		return actual
	}
	host, _, _ := net.SplitHostPort(given)
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		if host, err = os.Hostname(); err != nil {
			return actual
		}
	}
	return net.JoinHostPort(host, port)
}

// Address is where this node is reached.
func (h *Host) Address() string { return h.address }

// ListenAddress is where this node listens: another one than Address if it advertises that.
func (h *Host) ListenAddress() string { return h.net.listener.Addr().String() }

// AdminAddress is where the admin port listens, empty if there is none.
func (h *Host) AdminAddress() string {
	if h.net.admin == nil {
		return ""
	}
	return h.net.admin.Addr().String()
}

// AddMetrics has the admin port tell of more.
func (h *Host) AddMetrics(c prometheus.Collector) { h.metrics.registry.MustRegister(c) }

// Start brings the node up, and returns once it serves. At a first start it waits for the
// others of its cluster for as long as the context lets it.
func (h *Host) Start(ctx context.Context) error {
	h.startTLS()
	h.net.server = newServer(h.admission()...)
	peerpb.RegisterPeerServer(h.net.server, &service{host: h})
	plain := mux.Protocols{}
	if h.options.Services != nil {
		maps.Copy(plain, h.options.Services(h.net.server, h))
	} else if h.options.Doors != nil {
		maps.Copy(plain, h.options.Doors(h.net.server, h))
	}
	h.metrics.registry.MustRegister(collector{h}, budgetCollector{h.memory}, quotaCollector{&h.quotas})
	h.net.mux = h.openPort(plain)
	h.group.Go(func() {
		if err := h.net.server.Serve(h.net.mux.Graceful()); err != nil && !errors.Is(err, net.ErrClosed) {
			h.fail(kv.Errorf(kv.Internal, "serving on %s: %v", h.address, err))
		}
	})
	if h.net.admin != nil {
		h.net.http = startHTTP(h, h.net.admin)
	}
	if err := h.bootstrap.run(ctx); err != nil {
		return err
	}
	if err := h.checkJoinList(ctx); err != nil {
		return err
	}
	r, err := h.startNode()
	if err != nil {
		return err
	}
	h.running.Store(r)
	tasksCtx, stop := context.WithCancel(context.Background())
	h.stop = stop
	h.group.Go(func() { returnMemory(tasksCtx) })
	h.group.Go(func() { h.reclaimSpace(tasksCtx, r) })
	h.group.Go(func() { h.watchRoom(tasksCtx, r) })
	h.group.Go(func() { h.findMissingPeers(tasksCtx, r) })
	h.group.Go(func() { h.registerAddress(tasksCtx, r) })
	h.group.Go(func() { h.watchReadiness(tasksCtx, r) })
	h.group.Go(func() { h.watchProblems(tasksCtx, r) })
	return nil
}

// fail ends the node: its owner hears of it by Failed.
func (h *Host) fail(err error) {
	h.once.Do(func() {
		h.failure = err
		close(h.failed)
	})
}

// Failed is closed when the node cannot go on, for instance after a failed sync: the process must
// end at once, without touching the disk. Failure says why.
func (h *Host) Failed() <-chan struct{} { return h.failed }

// Failure is why the node cannot go on; valid once Failed is closed.
func (h *Host) Failure() error { return h.failure }

// Drain gives leaderships away until none is left that another node could take, or the
// context ends.
func (h *Host) Drain(ctx context.Context) {
	const retryEvery = 20 * time.Millisecond
	h.draining.Store(true)
	r := h.running.Load()
	if r == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, h.options.Timing.Drain)
	defer cancel()
	for ctx.Err() == nil {
		left := make(chan int, len(r.loops))
		r.loops.every(func(n *node.Node, now kv.Instant) { left <- n.Drain(now) })
		sum, open := 0, len(r.loops)
		for open > 0 && ctx.Err() == nil {
			select {
			case n := <-left:
				sum, open = sum+n, open-1
			case <-r.ended:
				return
			case <-ctx.Done():
			}
		}
		if open == 0 && sum == 0 {
			return
		}
		select {
		case <-time.After(retryEvery):
		case <-ctx.Done():
		}
	}
	h.options.Log.Warn("some leaderships could not be handed over in time", "waited", h.options.Timing.Drain)
}

// FinishCalls closes the node's port to new connections, and waits until the gRPC calls in flight
// have finished or ctx ends. Then it does the same on the admin port. Links between nodes stay
// open, because those calls may need them. Close must follow.
func (h *Host) FinishCalls(ctx context.Context) {
	h.draining.Store(true)
	if h.net.server == nil {
		return
	}
	stopped := make(chan struct{})
	h.group.Go(func() {
		defer close(stopped)
		h.net.server.GracefulStop()
	})
	select {
	case <-stopped:
	case <-ctx.Done():
	}
	if h.net.http != nil {
		_ = h.net.http.Shutdown(ctx) // it fails only if ctx ends
	}
}

// Close ends everything in order; what was acknowledged is on the disk. It can be called
// whatever became of Start.
func (h *Host) Close() error {
	h.draining.Store(true)
	h.stop()
	var err error
	if r := h.running.Swap(nil); r != nil {
		err = r.stop()
	}
	if h.net.server != nil {
		h.net.server.Stop()
	}
	if h.net.http != nil {
		_ = h.net.http.Close()
	}
	_ = h.net.listener.Close()
	if h.net.mux != nil {
		_ = h.net.mux.Close()
	}
	if h.net.admin != nil {
		_ = h.net.admin.Close()
	}
	if h.net.stopTLS != nil {
		h.net.stopTLS()
	}
	h.group.Wait()
	h.dir.Close()
	return err
}
