package host

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/access/usage"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/lifecycle/peering"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/internal/transport/relay"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/peerpb"
)

// Host runs one node. Call Open and Start to start it, and Drain, FinishCalls and Close, in that
// order, to stop it gracefully.
type Host struct {
	options   Options
	dir       *datadir.Dir
	address   string // advertised address
	instance  uint64 // random; see Instance
	life      life
	addresses addresses
	readiness readiness
	net       network
	metrics   *metrics
	memory    *memory.Budget
	pacing    *pace.Controller
	calls     *admission.Tap
	guard     *access.Guard
	meter     *usage.Meter
	lastKnown lastKnown
	checks    checks
	tls       certificates
	ports     ports

	node atomic.Uint64 // the node's ID once it has started, also while it restarts

	policy atomic.Pointer[kv.Policy]
	quotas atomic.Pointer[quotas] // nil if no keyspace has a quota

	retryLog hclog.Logger // for messages that recur while a fault lasts

	running  atomic.Pointer[running] // nil before Start creates the node and after Close
	draining atomic.Bool
	cluster  atomic.Uint64 // caches ClusterID
	failed   chan struct{} // closed at the first fatal error
	failure  error
	once     sync.Once
	group    sync.WaitGroup
	stop     context.CancelFunc // stops the background tasks, and waits until the node no longer restarts
}

// network holds the host's listeners and servers.
type network struct {
	listener net.Listener
	mux      *mux.Listener // wraps listener
	admin    net.Listener
	server   *grpc.Server
	http     *http.Server
	console  http.Handler // nil without a console
	refusals refusalLog

	rootPassword string // see SetEtcdRootPassword
}

// Open validates the options, locks the data directory and binds the listening addresses. The node
// does not run until Start is called.
func Open(o Options) (*Host, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.setDefaults()
	h := &Host{
		options:   o,
		failed:    make(chan struct{}),
		metrics:   newMetrics(),
		addresses: addresses{book: peering.NewAddressBook()},
		stop:      func() {},
	}
	h.retryLog = logging.Rare(o.Log)
	h.tls = certificates{folder: o.Network.Certs, insecure: o.Network.Insecure, log: o.Log}
	h.tls.clients = &clientCerts{log: o.Log.Named("certs"), uses: map[clientCert]*certUse{}}
	h.checks.feeds = &h.metrics.requests.feeds
	h.AddCheck(h.tls.problems)
	if n := o.Limits.MemoryBytes; n > 0 {
		h.memory = memory.New(n)
		h.AddCheck(memoryCheck(h.memory))
	}
	h.pacing = newPacing(h.metrics)
	h.AddCheck(h.net.refusals.check)
	h.AddCheck(h.metrics.requests.overloads.check(logging.Rare(o.Log)))
	h.life.woken = make(chan struct{})
	h.AddCheck(h.checkForeigners)
	h.AddCheck(h.checkLinks)
	h.AddCheck(h.tls.clients.problems)
	h.AddCheck(h.versionMaxCheck())
	h.AddCheck(h.oldClientsCheck())
	h.guard = access.NewGuard(o.Network.acceptsPlaintext())
	h.guard.Cluster = h
	h.instance = datadir.RandomID()
	h.meter = usage.New()
	h.metrics.requests.slow.open(o.Timing.SlowRequest, o.Log)
	dial.Recall(o.Data)
	dir, err := h.openDataDir()
	if err != nil {
		return nil, err
	}
	if err := refuseRecovering(dir); err != nil {
		dir.Close()
		return nil, err
	}
	if err := h.readiness.open(dir); err != nil {
		dir.Close()
		return nil, err
	}
	h.dir = dir
	if err := h.listen(); err != nil {
		dir.Close()
		return nil, err
	}
	h.lastKnown.dir = dir
	h.ports = ports{
		options:  &h.options,
		tls:      &h.tls,
		guard:    h.guard,
		policy:   h.Policy,
		metrics:  h.metrics,
		refusals: &h.net.refusals,
	}
	h.life.process = lifecycle.New(h.lifecycleConfig(h.address))
	return h, nil
}

func (h *Host) listen() error {
	var err error
	if h.options.portless() {
		err = h.listenInProcess()
	} else {
		h.net.listener, err = listenOnAll(append([]string{h.options.Listen}, h.options.Network.AlsoListen...))
	}
	if err != nil {
		return err
	}
	if a := h.options.Network.AdminListen; a != "" {
		if h.net.admin, err = dial.Listen(a); err != nil {
			_ = h.net.listener.Close()
			return kv.Errorf(kv.Unavailable,
				"cannot listen on %s: %v; stop the process that uses the address, or choose another with --admin-listen", a, err)
		}
	}
	h.address = h.options.Network.Advertise
	if h.address == "" {
		h.address = reachable(h.ListenAddress(), cmp.Or(h.options.Listen, h.ListenAddress()))
	}
	return nil
}

// reachable returns the address to advertise for a listener. It combines the given host with the
// actual port, and replaces a wildcard host with this machine's name.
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

// Address returns the advertised address, at which clients and other nodes reach this node.
func (h *Host) Address() string { return h.address }

// ListenAddress returns the address that this node listens on, which may differ from the advertised
// Address.
func (h *Host) ListenAddress() string { return h.net.listener.Addr().String() }

// AdminAddress returns the address of the admin port, or "" if there is none.
func (h *Host) AdminAddress() string {
	if h.net.admin == nil {
		return ""
	}
	return h.net.admin.Addr().String()
}

// AddMetrics registers a collector whose metrics the admin port serves.
func (h *Host) AddMetrics(c prometheus.Collector) { h.metrics.registry.MustRegister(c) }

// Start starts the node and returns once it is serving. At a first start it waits for the other
// nodes of the cluster until ctx is done.
func (h *Host) Start(ctx context.Context) error {
	if err := h.startMeter(); err != nil {
		return err
	}
	h.tls.start(h.metrics.registry)
	started := h.tls.acceptor.Starting() // if Start fails, closing the port ends the delayed handshakes
	h.net.server = newServer(h.callChecks()...)
	peerpb.RegisterPeerServer(h.net.server, &service{host: h})
	plain := mux.Protocols{relay.Magic: h.relayProtocol(), relay.NodeMagic: h.nodeTunnelProtocol()}
	if h.options.Services != nil {
		maps.Copy(plain, h.options.Services(h.net.server, h))
	}
	h.metrics.registry.MustRegister(collector{h}, budgetCollector{h.memory}, quotaCollector{&h.quotas})
	h.net.mux = h.ports.openMain(h.net.listener, plain, h.serveLink)
	h.group.Go(func() {
		err := h.net.server.Serve(h.net.mux.Graceful())
		if err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, grpc.ErrServerStopped) {
			h.fail(kv.Errorf(kv.Internal, "failed to serve on %s: %v", h.address, err))
		}
	})
	if h.net.admin != nil {
		h.net.http = h.startHTTP(h.net.admin)
	}
	if err := h.runTask(ctx, func(p *lifecycle.Process, t task) error { return p.Start(t) }); err != nil {
		return err
	}
	r := h.running.Load()
	h.node.Store(uint64(h.dir.Current().Node))
	tasksCtx, stop := context.WithCancel(context.Background())
	var supervisor sync.WaitGroup
	h.stop = func() {
		stop()
		supervisor.Wait()
	}
	h.group.Go(func() {
		defer started()
		r.awaitCore(tasksCtx)
	})
	if !h.options.Embedded {
		h.group.Go(func() { returnMemory(tasksCtx) })
	}
	supervisor.Go(func() {
		h.decide(func(p *lifecycle.Process) { p.Supervise(task{host: h, ctx: tasksCtx}) })
	})
	return nil
}

// fail records the first fatal error and closes the Failed channel.
func (h *Host) fail(err error) {
	h.once.Do(func() {
		h.failure = err
		close(h.failed)
	})
}

// Failed returns a channel that is closed after a fatal error, such as a failed sync. The process
// must then exit immediately, without touching the disk. Failure returns the error.
func (h *Host) Failed() <-chan struct{} { return h.failed }

// Failure returns the fatal error. It is valid only after the Failed channel is closed.
func (h *Host) Failure() error { return h.failure }

// Drain transfers this node's leaderships to other nodes. It returns when no transferable
// leadership remains, Timing.Drain has passed, or ctx is done.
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
	h.options.Log.Warn("some leaderships were not transferred before the drain timeout",
		"waited", h.options.Timing.Drain)
}

// FinishCalls closes the node's port to new connections and waits until the gRPC calls in flight
// have finished or ctx is done. It then does the same for the admin port. Links between nodes stay
// open, because those calls may need them. Close must be called afterwards.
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
		_ = h.net.http.Shutdown(ctx) // fails only if ctx is done
	}
}

// Close stops the node and releases its ports and data directory. All acknowledged writes are on
// disk. It may be called whether or not Start succeeded.
func (h *Host) Close() error {
	h.draining.Store(true)
	// The supervisor ends first. Otherwise it could restart the node after the swap below, and
	// nothing would stop that one.
	h.stop()
	var err error
	r := h.running.Swap(nil)
	if r != nil {
		err = r.stop(h.abandoned)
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
	h.tls.stop()
	h.group.Wait()
	if h.meter.Audit != nil {
		h.meter.Audit.Close()
	}
	if h.abandoned() {
		abandonedDirs.Store(h.dir, nil)
	} else {
		h.dir.Close()
	}
	return err
}
